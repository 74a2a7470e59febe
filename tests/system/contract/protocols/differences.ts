// SPDX-License-Identifier: Apache-2.0
/** Where a protocol departs from the contract on purpose, and why. The cases assert these departures too. */

const STORED_FORM = "RocketMQ's clients see a message as it is stored";
const NO_EMPTY_BODY = "RocketMQ's protocols have no empty body";

function rocketMq(reason: string) {
  return { remoting: reason, gRPC: reason, proxy: reason };
}

export const DIFFERENCES = {
  emptyBody: { senders: rocketMq(NO_EMPTY_BODY), receivers: rocketMq(STORED_FORM) },
  delay: { senders: { MQTT: "MQTT has no delivery time" } },
  hiddenMarkers: { receivers: rocketMq(STORED_FORM) },
  /** A property named `clientId` keeps its name, except between MQTT and another protocol. */
  clientId: {
    senders: { MQTT: "clientId names the publisher, as in Apache's gateway; the user's is mqtt.clientId" },
  },
  /** A property that would steer the broker, such as `DELAY`, is carried as the application's own. */
  brokerProperty: {
    senders: {
      remoting: "properties are how a remoting client steers the broker",
      gRPC: "the send is refused, as by Apache's proxy",
      proxy: "the send is refused, as by Apache's proxy",
    },
  },
  deadLetters: { receivers: { MQTT: "a subscriber can't reject a message" } },
  drain: {
    senders: { MQTT: "each master is an MQTT broker of its own; brokerPermission=4 stops its publishers" },
  },
};
