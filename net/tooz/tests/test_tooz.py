"""The tests that tooz has for every driver. They come with its wheel."""

from tooz.tests.test_coordination import TestAPI, TestHook  # noqa: F401
from tooz.tests.test_partitioner import TestPartitioner  # noqa: F401
