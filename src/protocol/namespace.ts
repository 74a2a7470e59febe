// SPDX-License-Identifier: Apache-2.0
/**
 * RocketMQ 5 clients name their namespace beside a topic or group, not in its name, so all namespaces share the same
 * ones. An attribute that only rmq has binds a topic or group to one. It prevents mistakes, and is no access control:
 * a client without a namespace, such as a tool, always passes.
 */
import { ResponseCode } from "./response_code.ts";
import { ResponseError } from "./response_error.ts";

export const NAMESPACE = "namespace";
/** The attribute's value for a topic or group that all namespaces may use. */
export const ANY_NAMESPACE = "any";
/** The field of a remoting request. [RMQ NamespaceRpcHook] */
export const NAMESPACE_FIELD = "ns";
export const MAX_NAMESPACE_LENGTH = 255;

type Config =
  & { readonly attributes: ReadonlyMap<string, string> }
  & ({ topicName: string } | { groupName: string });

export function isValidNamespace(text: string): boolean {
  return text.length <= MAX_NAMESPACE_LENGTH && /^[\w.%|-]+$/.test(text);
}

/** @returns the error for the first of these topics and groups that is bound to another namespace */
export function namespaceRefusal(
  namespace: string | undefined,
  ...configs: (Config | undefined)[]
): ResponseError | undefined {
  for (const config of namespace ? configs : []) {
    const bound = config?.attributes.get(NAMESPACE) ?? ANY_NAMESPACE;
    if (bound === ANY_NAMESPACE || bound === namespace) continue;
    const what = "topicName" in config! ? `topic ${config.topicName}` : `group ${config!.groupName}`;
    const given = JSON.stringify(namespace!.slice(0, MAX_NAMESPACE_LENGTH));
    return new ResponseError(
      ResponseCode.NO_PERMISSION,
      `the ${what} belongs to the namespace "${bound}", not to ${given}`,
    );
  }
  return undefined;
}

/** @throws ResponseError NO_PERMISSION */
export function requireNamespace(...given: Parameters<typeof namespaceRefusal>): void {
  const refusal = namespaceRefusal(...given);
  if (refusal !== undefined) throw refusal;
}
