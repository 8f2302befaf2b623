import json
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from queue import Queue
from threading import Lock, Thread

from carillon_backend import Carillon

HANG_UP, FREEZE = object(), object()


def refuse(code, reason, retry_after=0):
    return 400, retry_after, {"error": {"code": code, "reason": reason, "message": "refused", "metadata": {}}}


def client(*nodes, **options):
    return Carillon(nodes, "secret", ca="", app="shop", **options)


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        mock, body = self.server, self.rfile.read(int(self.headers.get("content-length", 0)))
        fields = json.loads(body or "{}")
        with mock.lock:
            reply = mock.replies[min(len(mock.urls), len(mock.replies) - 1)]
            mock.urls.append(self.path)
            mock.bodies.append(fields)
        mock.posts.put((self.headers, body))
        if callable(reply):
            reply = reply(fields)
        if reply is FREEZE:
            self.rfile.read()
        elif reply is not HANG_UP:
            status, retry_after, content = reply if isinstance(reply, tuple) else (200, 0, reply)
            self.send_response(status)
            self.send_header("retry-after", retry_after)
            self.end_headers()
            self.wfile.write(json.dumps(content).encode())

    do_GET = do_POST


class Mock(ThreadingHTTPServer):
    """Gives these replies in turn, and then repeats the last. A function is called with the request's body."""

    def __init__(self, replies):
        super().__init__(("127.0.0.1", 0), Handler)
        self.replies, self.urls, self.bodies, self.posts = replies, [], [], Queue()
        self.lock = Lock()
        self.address = f"127.0.0.1:{self.server_port}"
        self.carillon = client(self.address)
        Thread(target=self.serve_forever, args=[0.01]).start()

    def stop(self):
        self.shutdown()
        self.server_close()
