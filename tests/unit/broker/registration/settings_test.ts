// SPDX-License-Identifier: Apache-2.0
/** What the keys for name servers do in a broker. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { Dispatch } from "../../../../src/remoting/dispatch.ts";
import { type Handler, LATER } from "../../../../src/remoting/request.ts";
import { RemotingServer } from "../../../../src/remoting/server.ts";
import { withBroker } from "../../../harness/configured_broker.ts";
import { logged } from "../../../harness/logged.ts";
import { eventually, until } from "../../../harness/until.ts";

/** A name server that notes the code of each request, and answers only the first registration. */
async function notingNameServer() {
  const codes: number[] = [];
  const lastReceipts: (string | undefined)[] = [];
  const note: Handler = ({ code, fields }) => {
    codes.push(code);
    lastReceipts.push(fields?.lastReceipt);
    const isSilent = code === RequestCode.REGISTER_BROKER && codes.length > 1;
    return isSilent ? LATER : { code: ResponseCode.SUCCESS };
  };
  const { REGISTER_BROKER, UNREGISTER_BROKER, BROKER_HEARTBEAT, QUERY_DATA_VERSION } = RequestCode;
  const served = [REGISTER_BROKER, UNREGISTER_BROKER, BROKER_HEARTBEAT, QUERY_DATA_VERSION];
  const dispatch = new Dispatch(new Map(served.map((code) => [code, note])));
  const server = await RemotingServer.listen({ host: "127.0.0.1", port: 0, dispatch });
  return {
    codes,
    lastReceipts,
    pair: `namesrvAddr=127.0.0.1:${server.port}`,
    [Symbol.asyncDispose]: () => server.close(),
  };
}

test("heartbeats can take the form that only 5.x name servers know", async () => {
  await using nameServer = await notingNameServer();
  const pairs = [nameServer.pair, "enableSlaveActingMaster=true", "compatibleWithOldNameSrv=false"];
  await withBroker(pairs, async (broker) => {
    await broker.pass(1000);
    await until(() => nameServer.codes.length > 1);
    assert.equal(nameServer.codes[1], RequestCode.BROKER_HEARTBEAT);
  });
});

test("a broker asks for a receipt, to save later registrations, unless forceRegister is set", async () => {
  for (const [pairs, expected] of [[[], "none"], [["forceRegister=true"], undefined]] as const) {
    await using nameServer = await notingNameServer();
    await withBroker([nameServer.pair, ...pairs], () => until(() => nameServer.codes.length > 0));
    assert.equal(nameServer.lastReceipts[0], expected);
  }
});

test("a registration times out", async () => {
  await using nameServer = await notingNameServer();
  await withBroker([nameServer.pair, "registerBrokerTimeoutMills=700"], async (broker) => {
    const [line] = await logged((soFar) =>
      eventually(async () => {
        await broker.pass(1000);
        return soFar().length > 0;
      })
    );
    assert.match(line, /name server.* 700 ms/);
  });
});

test("the list of name servers is fetched from the configured path", async () => {
  const paths: string[] = [];
  const server = createServer((request, response) => {
    paths.push(request.url!);
    response.writeHead(404, { connection: "close" }).end();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  try {
    await withBroker([
      "fetchNamesrvAddrByAddressServer=true",
      `rmqAddressServerDomain=127.0.0.1:${(server.address() as AddressInfo).port}`,
      "rmqAddressServerSubGroup=shop",
    ], () => until(() => paths.length > 0));
    assert.equal(paths[0], "/rocketmq/shop");
  } finally {
    server.close();
  }
});
