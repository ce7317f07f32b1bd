"""Receives the applications' traces and metrics, by OTLP over HTTP."""

import gzip
import threading
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceRequest
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from opentelemetry.proto.trace.v1.trace_pb2 import Span as Message


def plain(attributes):
    return {it.key: getattr(it.value, it.value.WhichOneof("value") or "string_value") for it in attributes}


@dataclass
class Span:
    service: str
    name: str
    trace: str
    id: bytes
    parent: bytes
    is_server: bool
    start: int
    end: int
    attributes: dict


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def body(self):
        if "Content-Length" in self.headers:
            return self.rfile.read(int(self.headers["Content-Length"]))
        body = b""
        while size := int(self.rfile.readline(), 16):
            body += self.rfile.read(size + 2)[:-2]
        self.rfile.readline()
        return body

    def do_POST(self):
        body = self.body()
        self.server.receive(self.path, gzip.decompress(body) if self.headers["Content-Encoding"] == "gzip" else body)
        self.send_response(200)
        self.send_header("Content-Type", "application/x-protobuf")
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


class Collector(ThreadingHTTPServer):
    def __init__(self, stack):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.spans = []
        # The latest points of each service's histogram.
        self.histograms = {}
        stack.enter_context(self)
        threading.Thread(target=self.serve_forever, args=[0.05]).start()
        stack.callback(self.shutdown)

    def receive(self, path, body):
        if path == "/v1/traces":
            for source in ExportTraceServiceRequest.FromString(body).resource_spans:
                service = plain(source.resource.attributes)["service.name"]
                for it in (span for scope in source.scope_spans for span in scope.spans):
                    place = it.trace_id.hex(), it.span_id, it.parent_span_id, it.kind == Message.SPAN_KIND_SERVER
                    times = it.start_time_unix_nano, it.end_time_unix_nano
                    self.spans.append(Span(service, it.name, *place, *times, plain(it.attributes)))
        elif path == "/v1/metrics":
            for source in ExportMetricsServiceRequest.FromString(body).resource_metrics:
                service = plain(source.resource.attributes)["service.name"]
                for it in (metric for scope in source.scope_metrics for metric in scope.metrics):
                    points = [(plain(point.attributes), point.count) for point in it.histogram.data_points]
                    self.histograms[service, it.name] = points

    def find(self, name, trace):
        return [span for span in self.spans if (span.name, span.trace) == (name, trace)]

    def request_of(self, span):
        """The framework's span of the request under which this span has begun."""
        while span and not span.is_server:
            span = next((it for it in self.spans if it.id == span.parent), None)
        return span
