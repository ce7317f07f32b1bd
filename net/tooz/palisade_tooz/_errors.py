"""The callers of tooz catch only its exceptions."""

from collections.abc import Iterator
from contextlib import contextmanager

import palisade
import tooz
from tooz import coordination


@contextmanager
def translated() -> Iterator[None]:
    try:
        yield
    except palisade.Unavailable as error:
        raise coordination.ToozConnectionError(str(error)) from error
    except palisade.Error as error:
        raise tooz.ToozError(str(error)) from error
