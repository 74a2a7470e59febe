// SPDX-License-Identifier: Apache-2.0
import { Perm } from "../../../src/protocol/bodies/topic_config.ts";
import { encodeTopicRoute } from "../../../src/protocol/bodies/topic_route.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { Dispatch } from "../../../src/remoting/dispatch.ts";
import type { Handler } from "../../../src/remoting/request.ts";
import { RemotingServer } from "../../../src/remoting/server.ts";

/** Serves these request codes on a free port. */
export function serve(handlers: Record<number, Handler> = {}): Promise<RemotingServer> {
  const table = Object.entries(handlers).map(([code, handler]) => [Number(code), handler] as const);
  return RemotingServer.listen({ host: "127.0.0.1", port: 0, dispatch: new Dispatch(new Map(table)) });
}

/** A fake name server with one route for all topics: these brokers, with `queueCount` queues each. */
export class FakeNameServer {
  askedCount = 0;
  /** False simulates a name server without registered brokers. */
  isKnown = true;
  /** A topic that has no route. */
  missing: string | undefined;
  server!: RemotingServer;

  static async serve(brokers: Readonly<Record<string, string>>, queueCount = 1): Promise<FakeNameServer> {
    const fake = new FakeNameServer(brokers, queueCount);
    fake.server = await serve({
      [RequestCode.GET_ROUTEINFO_BY_TOPIC]: ({ fields }) => {
        fake.askedCount++;
        if (!fake.isKnown || fields?.topic === fake.missing) return { code: ResponseCode.TOPIC_NOT_EXIST };
        return { code: ResponseCode.SUCCESS, body: fake.#body() };
      },
    });
    return fake;
  }

  private constructor(public brokers: Readonly<Record<string, string>>, readonly queueCount: number) {}

  #body(): Uint8Array {
    const { queueCount } = this;
    return encodeTopicRoute({
      queueDatas: Object.keys(this.brokers).map((brokerName) => {
        return {
          brokerName,
          readQueueNums: queueCount,
          writeQueueNums: queueCount,
          perm: Perm.READ | Perm.WRITE,
          topicSysFlag: 0,
        };
      }),
      brokerDatas: Object.entries(this.brokers).map(([brokerName, address]) => {
        return { cluster: "c", brokerName, brokerAddrs: new Map([[0, address]]), enableActingMaster: false };
      }),
      filterServerTable: new Map(),
    });
  }

  get address(): string {
    return `127.0.0.1:${this.server.port}`;
  }
}
