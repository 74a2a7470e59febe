// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { grpcTest } from "../grpc/world.ts";
import { logged } from "../../harness/logged.ts";
import { openProxy } from "./open_proxy.ts";

grpcTest(
  "a proxy that is bound to one address tells the log that clients connect there",
  [],
  async (world) => {
    let port = 0;
    const lines = await logged(async () => port = (await openProxy(world)).proxy.port, "info");
    assert.ok(lines.includes(`gRPC clients connect to 127.0.0.1:${port}`), lines.join("\n"));
  },
);
