"""Requests to the HTTP port of a node."""
import collections
import http.client
import json

from .waiting import wait_for

# The port is closed, or the server went away in the middle of a request.
NO_ANSWER = (OSError, http.client.HTTPException)


class Answer(collections.namedtuple("Answer", "status headers text")):
    def json(self):
        return json.loads(self.text)


def request(node, path, method="GET", tls=None, timeout=30, **options):
    """`node`: a value of Cluster.nodes. `tls`: an ssl.SSLContext for HTTPS."""
    if tls:
        connection = http.client.HTTPSConnection(node.host, node.http_port, timeout=timeout, context=tls)
    else:
        connection = http.client.HTTPConnection(node.host, node.http_port, timeout=timeout)
    try:
        connection.request(method, path, **options)
        response = connection.getresponse()
        return Answer(response.status, response.headers, response.read().decode())
    finally:
        connection.close()


def await_status(node, path, status, **options):
    """Returns the first answer that has the status."""
    def answered():
        answer = request(node, path, **options)
        assert answer.status == status, answer.text
        return answer
    return wait_for(answered, f"{path} of {node.id} answers {status}", errors=(AssertionError, *NO_ANSWER))
