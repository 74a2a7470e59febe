// SPDX-License-Identifier: Apache-2.0
import { systemClock } from "../../../src/base/loop/system_clock.ts";
import { connectedHandlers } from "../../../src/proxy/connected_requests.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { Dispatch } from "../../../src/remoting/dispatch.ts";
import { type Handler, LATER } from "../../../src/remoting/request.ts";
import type { Credentials } from "../../../src/remoting/signature.ts";
import { newProxyId, producerHeartbeat } from "../../../src/requests/heartbeats.ts";
import { eventually } from "../../harness/until.ts";
import type { Site, SiteBroker } from "./site.ts";

/**
 * Registers a proxy that has a producer of the topic, and answers the broker with a real proxy's handlers.
 * @param look makes the broker check its health
 * @returns a function after which the proxy answers nothing
 */
export async function freezingProxy(
  site: Site,
  { address }: SiteBroker,
  { topic, look, credentials }: { topic: string; look: () => Promise<unknown>; credentials?: Credentials },
): Promise<() => void> {
  let isFrozen = false;
  let answerCount = 0;
  const handlers = connectedHandlers({ clock: systemClock, grpc: {} }).map((
    [code, handler],
  ): [number, Handler] => [
    code,
    (request) => {
      if (isFrozen) return LATER;
      answerCount++;
      return handler(request);
    },
  ]);
  const proxy = new RemotingClient({ dispatch: new Dispatch(new Map(handlers)), credentials });
  site.defer(() => proxy.close());
  await proxy.request(address, producerHeartbeat(newProxyId(), topic), 30_000);
  await eventually(() => look().then(() => answerCount > 0));
  return () => void (isFrozen = true);
}
