// SPDX-License-Identifier: Apache-2.0
/** The conformance suite h2spec against the HTTP/2 layer. */
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { testUnless } from "../harness/skips.ts";
import { startEchoServer } from "../unit/grpc/http2/echo_server.ts";
import { Child } from "../harness/processes/child.ts";
import { whyNoGo } from "./go_program.ts";

const MODULE = fileURLToPath(new URL("h2spec", import.meta.url));
/** The flags of the Go client's build, so that both share the compiled standard library. */
const RUN = ["run", "-gcflags=all=-N -l -dwarf=false", "github.com/summerwind/h2spec/cmd/h2spec"];

testUnless(whyNoGo(MODULE))("all cases of h2spec pass", { timeout: 600_000 }, async () => {
  await using server = await startEchoServer({ maxConcurrentStreams: 100, maxHeaderBytes: 65_536 });
  const args = ["--strict", "--timeout", "15", "--host", "127.0.0.1", "--port", `${server.port}`];
  const h2spec = new Child("go", [...RUN, ...args], {
    name: "h2spec",
    cwd: MODULE,
    env: { CGO_ENABLED: "0" },
  });
  await h2spec.ended;
  assert.match(h2spec.tail(), /146 tests, 146 passed/);
});
