# SPDX-License-Identifier: Apache-2.0
"""Receives OTLP with OpenTelemetry's own service code, and prints each request as JSON.

Arguments: port, then certificate and key for TLS.
"""
import json
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
from google.protobuf.json_format import MessageToDict
from opentelemetry.proto.collector.metrics.v1 import metrics_service_pb2, metrics_service_pb2_grpc


class Collector(metrics_service_pb2_grpc.MetricsServiceServicer):
    def Export(self, request, context):
        headers = dict(context.invocation_metadata())
        if headers.get("authorization") != "Bearer a:b":
            context.abort(grpc.StatusCode.UNAUTHENTICATED, "wrong token")
        response = metrics_service_pb2.ExportMetricsServiceResponse()
        if "x-reject" in headers:
            response.partial_success.rejected_data_points = 2
            response.partial_success.error_message = "too old"
        else:
            print(json.dumps(MessageToDict(request)), flush=True)
        return response


server = grpc.server(ThreadPoolExecutor(1))
metrics_service_pb2_grpc.add_MetricsServiceServicer_to_server(Collector(), server)
address = f"127.0.0.1:{sys.argv[1]}"
if len(sys.argv) > 2:
    certificate, key = (Path(path).read_bytes() for path in sys.argv[2:])
    server.add_secure_port(address, grpc.ssl_server_credentials([(key, certificate)]))
else:
    server.add_insecure_port(address)
server.start()
print("ready", flush=True)
sys.stdin.read()
