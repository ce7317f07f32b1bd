"""The tests that tooz has for every driver. They come with its wheel."""

from tooz.tests.test_coordination import *  # noqa: F403
from tooz.tests.test_partitioner import *  # noqa: F403
