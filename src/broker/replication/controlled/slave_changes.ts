// SPDX-License-Identifier: Apache-2.0
/**
 * A slave accepts changes, because tools send them to every member. But a tool with an old route may take it for
 * the master, and must not report such a change as done.
 */
import { BY_SLAVE_FIELD } from "../../../protocol/headers/member.ts";
import { IS_RESET_FIELD } from "../../../protocol/headers/offset.ts";
import { RequestCode } from "../../../protocol/request_code.ts";
import { codesWith } from "../../../protocol/request_traits.ts";
import type { Response } from "../../../remoting/command.ts";
import type { Dispatch } from "../../../remoting/dispatch.ts";
import { type Handler, LATER, type Request } from "../../../remoting/request.ts";

export function markSlaveChanges(dispatch: Dispatch): void {
  dispatch.wrap(
    [...codesWith("changes", "tables", "offsets", "queues"), RequestCode.UPDATE_BROKER_CONFIG],
    (handler) => (request) => change(handler, request),
  );
  dispatch.wrap(
    [RequestCode.UPDATE_CONSUMER_OFFSET],
    (handler) => (request) =>
      request.fields?.[IS_RESET_FIELD] === undefined ? handler(request) : change(handler, request),
  );
}

function change(handler: Handler, request: Request): ReturnType<Handler> {
  const outcome = handler(request);
  if (outcome === LATER) return outcome;
  return outcome instanceof Promise ? outcome.then(marked) : marked(outcome);
}

function marked(response: Response): Response {
  return { ...response, fields: { ...response.fields, [BY_SLAVE_FIELD]: "true" } };
}
