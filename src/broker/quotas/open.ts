// SPDX-License-Identifier: Apache-2.0
/** Opens a broker's quotas. */
import { join } from "node:path";
import { getLogger } from "@logtape/logtape";
import { fetchQuotas } from "../../access/quotas/copy.ts";
import type { Quotas } from "../../access/quotas/quotas.ts";
import type { UserSource } from "../../access/users/copy.ts";
import { messageOf } from "../../base/message_of.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { BrokerContext } from "../context.ts";
import { JsonFile } from "../state/json_file.ts";
import { StoredQuotas } from "./table.ts";

const logger = getLogger(["rmq", "access"]);

/** @throws ConfigFileError */
export function openQuotas({ files, clock, directory }: BrokerContext, quotas: Quotas) {
  const stored = new StoredQuotas(new JsonFile(files, clock, join(directory, "quotas.json")), quotas);

  async function copy(source: UserSource): Promise<void> {
    const table = await fetchQuotas(quotas, source);
    if (table !== undefined) stored.replace(table);
  }

  /** Gives a master with a new disk the quotas of its slave. Never rejects. */
  async function restore(slave: UserSource, address: string): Promise<void> {
    if (quotas.table.isEdited) return;
    await copy(slave).catch((error) => {
      if (error instanceof ResponseError && error.code === ResponseCode.REQUEST_CODE_NOT_SUPPORTED) return;
      logger.warn("can't fetch quotas from slave {address}: {problem}; compare them with rmq quota list", {
        address,
        problem: messageOf(error),
      });
    });
  }

  return { stored, copy, restore };
}
