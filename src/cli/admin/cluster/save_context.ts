// SPDX-License-Identifier: Apache-2.0
import { join } from "node:path";
import { messageOf } from "../../../base/message_of.ts";
import { ADMIN_SECRET } from "../../../deploy/secrets.ts";
import { ADMIN } from "../../../deploy/server_settings.ts";
import { nameServerAddresses, type Site } from "../../../deploy/site.ts";
import type { Surroundings } from "../../command/command.ts";
import { readContexts, writeContexts } from "../contexts.ts";

/** Only warns if it can't, because the cluster works without a context. */
export function saveContext(site: Site, { environment, complain }: Surroundings): void {
  const options = {
    "namesrv": nameServerAddresses(site).join(";"),
    "access-key": ADMIN,
    "secret-key-file": join(site.folder, ADMIN_SECRET),
    "tls-ca": join(site.folder, "ca.pem"),
    "tls-verify": "name",
  };
  try {
    const saved = readContexts(environment);
    const known = saved.contexts.get(site.context);
    if (known !== undefined && known["tls-ca"] !== options["tls-ca"]) {
      throw new Error("another cluster has that context. Delete it with `rmq context delete`, and repeat.");
    }
    if (known?.namesrv === options.namesrv) return;
    saved.contexts.set(site.context, { ...known, ...options });
    writeContexts(environment, saved);
  } catch (error) {
    complain(`warning: the context ${site.context} was not saved: ${messageOf(error)}\n`);
  }
}
