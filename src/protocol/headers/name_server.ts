// SPDX-License-Identifier: Apache-2.0
/** Headers of client and admin requests to name servers. */
import { bool, header, int, optional, text } from "../header.ts";

export const routeRequest = header({
  /** A missing topic is treated as unknown. */
  topic: optional(text),
  /** Set by clients with a strict JSON parser. */
  acceptStandardJsonOnly: optional(bool),
  __ZONE_MODE: bool,
  __ZONE_NAME: optional(text),
});

export const putKvRequest = header({ namespace: optional(text), key: optional(text), value: optional(text) });
/** GET_KV_CONFIG and DELETE_KV_CONFIG. */
export const kvKeyRequest = header({ namespace: optional(text), key: optional(text) });
export const getKvResponse = header({ value: optional(text) });
export const kvListRequest = header({ namespace: optional(text) });

/** WIPE_WRITE_PERM_OF_BROKER and ADD_WRITE_PERM_OF_BROKER. */
export const brokerNameRequest = header({ brokerName: text });
export const wipeWritePermResponse = header({ wipeTopicCount: int });
export const addWritePermResponse = header({ addTopicCount: int });

export const deleteTopicRequest = header({ topic: text, clusterName: optional(text) });
export const registerTopicRequest = header({ topic: text });
export const topicsByClusterRequest = header({ cluster: text });
export const memberGroupRequest = header({ clusterName: text, brokerName: text });

/** Maps ordered topics to `brokerName:queues;…`. The only namespace that name servers interpret. */
export const ORDER_NAMESPACE = "ORDER_TOPIC_CONFIG";
/** Maps the hosts that have missed a deployment to their sealed files. Only super users may read or change it. */
export const CONFIG_BUNDLES_NAMESPACE = "RMQ_DEPLOYMENT";
