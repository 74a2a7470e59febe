// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import type { NameServerApi } from "../../../../src/requests/name_server_api.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { MemoryConnection } from "../../../harness/memory_connection.ts";
import { MemoryConfig, MemoryNameServer } from "../memory_name_server.ts";

function setUp(config = new MemoryConfig()) {
  const server = new MemoryNameServer({}, config);
  server.remove();
  return { config, api: server.api(), server };
}

test("the configuration is given as sorted lines", async () => {
  const { api } = setUp(new MemoryConfig({ b: "/ö", a: "1" }));
  assert.equal(await api.config(), "a=1\nb=/ö\n");
});

test("changes are applied; no body changes nothing and succeeds", async () => {
  const { api, config, server } = setUp();
  await api.updateConfig("a=ü\nb=2\n");
  assert.deepEqual([...config.values()], [["a", "ü"], ["b", "2"]]);
  const response = await new MemoryConnection().ask(server.dispatch, {
    code: RequestCode.UPDATE_NAMESRV_CONFIG,
  });
  assert.deepEqual(response, { code: ResponseCode.SUCCESS });
});

test("one forbidden key rejects all", async () => {
  const refused = { code: ResponseCode.NO_PERMISSION, remark: "Can not update config in black list." };
  for (const key of ["configBlackList", "configStorePath", "kvConfigPath", "rocketmqHome", "secret"]) {
    const { api, config } = setUp();
    config.blackList = ["secret"];
    await assert.rejects(api.updateConfig(`a=1\n${key}=x\n`), refused);
    assert.deepEqual([...config.values()], []);
  }
});

test("a parse or update failure is returned with its message", async () => {
  const { api } = setUp();
  await assert.rejects(api.updateConfig("unreadable"), {
    code: ResponseCode.SYSTEM_ERROR,
    remark: "unreadable has no value",
  });
  await assert.rejects(api.updateConfig("a=wrong"), {
    code: ResponseCode.SYSTEM_ERROR,
    remark: "a can't be wrong",
  });
});

test("a note for the operator is returned as the remark", async () => {
  const { server } = setUp();
  const body = new TextEncoder().encode("later=1");
  const response = await new MemoryConnection().ask(server.dispatch, {
    code: RequestCode.UPDATE_NAMESRV_CONFIG,
    body,
  });
  assert.deepEqual(response, { code: ResponseCode.SUCCESS, remark: "later counts from the next start" });
});

test("a name server without a configuration doesn't support the two requests", async () => {
  const server = new MemoryNameServer();
  server.remove();
  const api: NameServerApi = server.api();
  await assert.rejects(api.config(), { code: ResponseCode.REQUEST_CODE_NOT_SUPPORTED });
  await assert.rejects(api.updateConfig("a=1"), { code: ResponseCode.REQUEST_CODE_NOT_SUPPORTED });
});
