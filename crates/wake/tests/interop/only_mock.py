"""Reads the test's arguments, and keeps the client from calling anything but the mock."""

import json
import signal
import sys
from urllib.parse import urlsplit

ARGS = json.loads(sys.argv[1])
MOCK = ("127.0.0.1", urlsplit(ARGS["url"]).port)


def refuse_other_hosts(event, args):
    if (event == "socket.getaddrinfo" and args[:2] != MOCK) or (event == "socket.connect" and args[1] != MOCK):
        raise OSError(f"not the mock: {args}")


sys.addaudithook(refuse_other_hosts)
signal.alarm(120)
