"""Calls the service at the given address until standard input closes, and never retries.

Prints the message of each acknowledged call of Record. Exits with an error at the first wrong result.
"""
import itertools
import os
import queue
import sys
import threading
import traceback

import grpc
from grpc import StatusCode

TIMEOUT = 30
USERS = 13  # No multiple of the number of brokers, so each user's calls reach all of them.

channel = grpc.insecure_channel(sys.argv[1], [("grpc.enable_retries", 0), ("grpc.enable_http_proxy", 0)])
done = threading.Event()
ended_streams = []


def encode(text):
    """Encodes a short string as field 1 of a protobuf message."""
    return bytes([0x0A, len(text)]) + text.encode()


def decode(message):
    return message[2:].decode()


def call(kind, method, request, user, timeout=TIMEOUT):
    metadata = [] if user is None else [("x-user", str(user))]
    return kind(f"/shop.Carts/{method}", encode, decode)(request, metadata=metadata, timeout=timeout)


def expect_error(action, code, details=None):
    try:
        action()
    except grpc.RpcError as error:
        assert error.code() == code and details in (None, error.details()), error
    else:
        raise AssertionError(f"expected {code}")


def record(number):
    for user in (number % USERS, None):
        text = f"{number} for {user}"
        assert call(channel.unary_unary, "Record", text, user) == text
        print(text)


def fail(number):
    user = number % USERS
    expect_error(lambda: call(channel.unary_unary, "Add", "tea", user), StatusCode.NOT_FOUND, "no thé")
    expect_error(lambda: list(call(channel.unary_stream, "Split", "jam tea", user)), StatusCode.NOT_FOUND, "no thé")
    expect_error(lambda: call(channel.unary_unary, "Add", "jam", "nobody"), StatusCode.INVALID_ARGUMENT, "no such user")


def talk(number):
    items = queue.Queue()
    replies = call(channel.stream_stream, "Talk", iter(items.get, None), number % USERS)
    for item in ("jam", "ham"):
        items.put(item)
        assert next(replies) == item.upper()
    items.put(None)
    assert list(replies) == []


def watch(user):
    expect_error(lambda: list(call(channel.unary_stream, "Watch", "all", user, None)), StatusCode.UNAVAILABLE)
    ended_streams.append(user)


def repeat(action, arguments):
    def run():
        try:
            for argument in arguments:
                if done.wait(0.02):
                    return
                action(argument)
        except Exception:
            traceback.print_exc()
            os._exit(1)

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    return thread


for watcher in range(USERS):
    repeat(watch, itertools.repeat(watcher))
callers = [repeat(action, itertools.count()) for action in (record, fail, talk)]
sys.stdin.read()
done.set()
for caller in callers:
    caller.join()
assert len(set(ended_streams)) == USERS, "every bundle has moved, so every stream must have ended"
print(f"{len(ended_streams)} streams ended as UNAVAILABLE", file=sys.stderr)
sys.stdout.flush()
# An ordinary exit would cancel the open streams, which their threads would report.
os._exit(0)
