"""Programs raise the library's exceptions in their tests, and send them between processes."""

import errno
import pickle

import pytest

import quorate

BUILTINS = {
    quorate.Error: Exception,
    quorate.InvalidArgument: ValueError,
    quorate.LockTimeout: TimeoutError,
    quorate.Unreachable: ConnectionError,
}


def seen(error):
    return error.args, str(error), getattr(error, "errno", None)


@pytest.mark.parametrize("args", [(), ("text",), (7,), (errno.ECONNREFUSED, "text")])
@pytest.mark.parametrize("ours", BUILTINS)
def test_an_exception_takes_the_arguments_of_its_builtin(ours, args):
    error = ours(*args)

    assert seen(error) == seen(pickle.loads(pickle.dumps(error))) == seen(BUILTINS[ours](*args))


@pytest.mark.parametrize("ours", BUILTINS)
def test_pickling_keeps_the_parts(ours):
    error = ours("It failed.", where="here", why="for a reason", remedy="retry")
    copy = pickle.loads(pickle.dumps(error))

    assert (type(copy), copy.document(), copy.args) == (ours, error.document(), (error.text(),))
