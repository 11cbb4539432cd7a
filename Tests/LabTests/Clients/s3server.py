"""A bucket on loopback for tests: python s3server.py PORT FOLDER. It verifies each request's signature with botocore, which is
another implementation than the one that signs them. Like a bucket with Object Lock it wants a checksum of what is stored."""

import base64
import hashlib
import http.server
import os
import sys
import urllib.parse
import xml.sax.saxutils

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

PORT, FOLDER = int(sys.argv[1]), sys.argv[2]
CREDENTIALS = Credentials("test-key", "test-secret")
PAGE = 5  # so that lists have several pages


class Bucket(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def answer(self, status, body=b""):
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def refuse(self, status, code):
        self.answer(status, f"<Error><Code>{code}</Code><Message>see the test</Message></Error>".encode())

    def is_signed(self, body):
        parts = dict(p.strip().split("=", 1) for p in self.headers["Authorization"].split(" ", 1)[1].split(","))
        if parts["Credential"].split("/")[0] != CREDENTIALS.access_key:
            return False
        headers = {name: self.headers[name] for name in parts["SignedHeaders"].split(";")}
        request = AWSRequest(self.command, f"http://{self.headers['Host']}{self.path}", data=body, headers=headers)
        # botocore wants the parameters apart, to put them in order.
        url, _, query = request.url.partition("?")
        request.url, request.params = url, dict(urllib.parse.parse_qsl(query, keep_blank_values=True))
        request.context["timestamp"] = self.headers["X-Amz-Date"]
        signer = S3SigV4Auth(CREDENTIALS, "s3", parts["Credential"].split("/")[2])
        text = signer.string_to_sign(request, signer.canonical_request(request))
        digest = self.headers.get("X-Amz-Content-SHA256", "")
        if digest not in ("UNSIGNED-PAYLOAD", hashlib.sha256(body).hexdigest()):
            return False
        return signer.signature(text, request) == parts["Signature"]

    def handle_request(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if not self.headers["Authorization"] or not self.is_signed(body):
            return self.refuse(403, "SignatureDoesNotMatch")
        address = urllib.parse.urlsplit(self.path)
        bucket, _, key = urllib.parse.unquote(address.path).lstrip("/").partition("/")
        if bucket != "test-bucket":
            return self.refuse(404, "NoSuchBucket")
        path = os.path.join(FOLDER, urllib.parse.quote(key, safe="")) if key else None
        if self.command == "PUT":
            if self.headers.get("Content-MD5") != base64.b64encode(hashlib.md5(body).digest()).decode():
                return self.refuse(400, "InvalidRequest")
            with open(path, "wb") as file:
                file.write(body)
            return self.answer(200)
        if self.command == "DELETE":
            if os.path.exists(path):
                os.remove(path)
            return self.answer(204)
        if path:
            if not os.path.exists(path):
                return self.refuse(404, "NoSuchKey")
            with open(path, "rb") as file:
                return self.answer(200, file.read())
        return self.list(dict(urllib.parse.parse_qsl(address.query)))

    def list(self, query):
        names = sorted(urllib.parse.unquote(name) for name in os.listdir(FOLDER))
        after = query.get("start-after") or bytes.fromhex(query.get("continuation-token", "a+b")[3:]).decode()
        names = [n for n in names if n.startswith(query.get("prefix", "")) and n > after]
        keys = "".join(f"<Contents><Key>{xml.sax.saxutils.escape(n)}</Key><Size>1</Size></Contents>" for n in names[:PAGE])
        truncated = "true" if len(names) > PAGE else "false"
        # libcurl 8.14 signs a token with this sign wrongly.
        token = "a+b" + names[PAGE - 1].encode().hex() if truncated == "true" else ""
        more = token and f"<NextContinuationToken>{token}</NextContinuationToken>"
        self.answer(
            200, f"<ListBucketResult><IsTruncated>{truncated}</IsTruncated>{more}{keys}</ListBucketResult>".encode())

    do_GET = do_PUT = do_DELETE = handle_request


http.server.ThreadingHTTPServer(("127.0.0.1", PORT), Bucket).serve_forever()
