// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { chooseLocalAddress } from "../../../src/config/local_address.ts";
import { thisMachine } from "../../../src/config/machine.ts";

const kindOf = (name: string) =>
  name === "docker0" ? "bridge" : name === "tun0" ? "point-to-point" : "ordinary";

const MACHINES: [name: string, interfaces: Record<string, string>, expected: string][] = [
  ["a keepalived address", { eth0: "192.168.1.5 192.168.1.100" }, "192.168.1.5"],
  ["an alias", { eth0: "192.168.1.5", "eth0:1": "192.168.1.100" }, "192.168.1.5"],
  ["a second card", { eth0: "192.168.1.5", eth1: "192.168.2.5" }, "192.168.1.5"],
  ["flannel", { eth0: "192.168.1.5", "flannel.1": "10.244.0.0" }, "192.168.1.5"],
  ["a private address before a public one", { eth0: "172.16.0.5", eth1: "203.0.113.5" }, "203.0.113.5"],
  ["several public addresses", { eth0: "203.0.113.5", eth1: "198.51.100.5 198.51.100.6" }, "198.51.100.6"],
  ["a VPN", { tun0: "100.64.0.5", eth0: "192.168.1.5" }, "192.168.1.5"],
  ["only a tunnel", { tun0: "100.64.0.5" }, "100.64.0.5"],
  ["only IPv6", { eth0: "fd00::1 fe80::1" }, "fd00::1"],
  ["IPv6 before IPv4", { eth0: "fd00::1", eth1: "10.1.2.3" }, "10.1.2.3"],
  ["only a bridge and a link-local address", { docker0: "172.17.0.1", eth0: "fe80::1" }, "127.0.0.1"],
];

for (const [name, cards, expected] of MACHINES) {
  test(`the advertised address with ${name}`, () => {
    const interfaces = Object.entries({ lo: "127.0.0.1 ::1", ...cards })
      .map(([card, list]) => [card, list.split(" ").map((address) => ({ address }))]);
    assert.equal(chooseLocalAddress(Object.fromEntries(interfaces), kindOf).address, expected);
  });
}

test("this machine has what defaults need", () => {
  const machine = thisMachine();
  assert.ok(machine.processors >= 1);
  assert.notEqual(machine.hostName, "");
  assert.match(machine.localAddress, /^\d+\.\d+\.\d+\.\d+$/);
});
