// SPDX-License-Identifier: Apache-2.0
/** What the keys for a controller's certificate and address do. */
import assert from "node:assert/strict";
import { metadataOf } from "../../../src/requests/controllers.ts";
import { startNameServer } from "../../../src/namesrv/name_server.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { etcdMembers, etcdTest } from "../../system/failover/etcd.ts";
import { LOCAL } from "../../system/failover/server.ts";
import { opensslMissing, withAuthority } from "../../harness/certificates.ts";
import { DEAD_ADDRESS } from "../../harness/dead_address.ts";
import { nameServerSettingsOf } from "../../harness/name_server_settings.ts";
import { eventually } from "../../harness/until.ts";

etcdTest(
  "a controller presents its certificate to etcd, and names its advertised address",
  () =>
    withAuthority(async (ca) => {
      const [server, client] = [ca.issue("etcd"), ca.issue("controller")];
      const args = [
        `--cert-file=${server.certPath}`,
        `--key-file=${server.keyPath}`,
        `--trusted-ca-file=${ca.certPath}`,
        "--client-cert-auth",
      ];
      const { members: [etcd], endpoints } = await etcdMembers(ca.directory, [LOCAL], {
        scheme: "https",
        args,
      });
      const nameServer = await startNameServer(nameServerSettingsOf(
        ca.directory,
        "enableControllerInNamesrv=true",
        "controllerListenPort=0",
        `controllerAdvertisedAddress=${DEAD_ADDRESS}`,
        `controllerEtcdEndpoints=${endpoints[0]}`,
        `controllerEtcdTrustCertPath=${ca.certPath}`,
        `controllerEtcdCertPath=${client.certPath}`,
        `controllerEtcdKeyPath=${client.keyPath}`,
      ));
      const remoting = new RemotingClient();
      const metadata = () => metadataOf(remoting, `127.0.0.1:${nameServer.controllerPort}`, 60_000);
      try {
        await etcd.start();
        let leader: string | undefined;
        await eventually(async () => {
          leader = (await metadata()).controllerLeaderAddress;
          return leader !== undefined;
        });
        assert.equal(leader, DEAD_ADDRESS);
      } finally {
        remoting.close();
        await nameServer.stop();
        await etcd.kill();
      }
    }),
  opensslMissing,
);
