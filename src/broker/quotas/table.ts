// SPDX-License-Identifier: Apache-2.0
/** Keeps a broker's quotas in `config/quotas.json`, and serves the requests that read and change them. */
import { getLogger } from "@logtape/logtape";
import { auditChange } from "../../access/audit.ts";
import { fetchQuotas, KNOWN_VERSION_FIELD } from "../../access/quotas/copy.ts";
import type { Quotas } from "../../access/quotas/quotas.ts";
import { messageOf } from "../../base/message_of.ts";
import {
  changedLimits,
  DEFAULT_NAME,
  describeQuota,
  type QuotaChange,
  quotaChangeFromJson,
  type QuotaTable,
  quotaTableFromJson,
  type QuotaUse,
} from "../../protocol/bodies/quotas.ts";
import { MalformedError } from "../../protocol/header.ts";
import { encodeJson, type Json, parseJsonObject } from "../../protocol/java_json.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { refused, ResponseError } from "../../protocol/response_error.ts";
import type { Handler, Request } from "../../remoting/request.ts";
import type { MasterApi } from "../../requests/master_api.ts";
import type { JsonFile } from "../state/json_file.ts";
import { ReplicatedTable } from "../state/replicated_table.ts";

const logger = getLogger(["rmq", "access"]);

/** Each change writes and copies the whole table. A default covers any number of users. */
const MAX_QUOTAS = 5000;

export class StoredQuotas extends ReplicatedTable<QuotaTable> {
  readonly #quotas: Quotas;

  /** @throws ConfigFileError */
  constructor(file: JsonFile, quotas: Quotas) {
    super(file, {
      what: "quotas",
      empty: quotas.table,
      decode: storedTableFromJson,
      encode: (table) => table,
      fetch: (source) => fetchQuotas(quotas, source),
      onChange: (table) => quotas.use(table),
    });
    this.#quotas = quotas;
    quotas.use(this.value);
  }

  /** Gives a master with a new disk the quotas of its slave. Never rejects. */
  async restore(slave: MasterApi, address: string): Promise<void> {
    if (this.value.isEdited) return;
    await this.copyStep.copy(slave).catch((error) => {
      if (error instanceof ResponseError && error.code === ResponseCode.REQUEST_CODE_NOT_SUPPORTED) return;
      logger.warn("can't fetch quotas from slave {address}: {problem}; compare them with rmq quota list", {
        address,
        problem: messageOf(error),
      });
    });
  }

  /** @param requireSuperUser throws unless the request may change rules */
  handlers(requireSuperUser: (request: Request) => void): [number, Handler][] {
    const code = ResponseCode.SUCCESS;
    const quotas = this.#quotas;
    return [
      [RequestCode.GET_QUOTAS, ({ fields, visibility }) => {
        const known = fields?.[KNOWN_VERSION_FIELD];
        const isShown = ({ type, name }: QuotaUse) =>
          name === DEFAULT_NAME ||
          (type === "User" ? visibility.showsUser(name) : visibility.showsTopic(name));
        if (known === undefined) {
          return { code, body: encodeJson({ uses: [...quotas.uses()].filter(isShown) }) };
        }
        return { code, body: known === quotas.version ? undefined : encodeJson(quotas.table) };
      }],
      [RequestCode.UPDATE_QUOTA, (request) => {
        requireSuperUser(request);
        const change = quotaChangeFromJson(parseJsonObject(request.body));
        this.#change(change);
        auditChange(request, `changed ${describeQuota(change)}: ${JSON.stringify(change.limits)}`);
        return { code };
      }],
    ];
  }

  #change({ type, name, limits: change }: QuotaChange): void {
    const { quotas } = this.value;
    const old = quotas.find((one) => one.type === type && one.name === name);
    const limits = changedLimits(old?.limits ?? {}, change);
    const next = quotas.filter((one) => one !== old);
    if (Object.keys(limits).length > 0) next.push({ type, name, limits });
    if (next.length > MAX_QUOTAS) {
      throw refused(`a broker keeps ${MAX_QUOTAS} quotas; give many users the same with the default, *`);
    }
    this.replace({ quotas: next, isEdited: true });
  }
}

function storedTableFromJson(json: Json): QuotaTable {
  try {
    return quotaTableFromJson(json);
  } catch (error) {
    throw new MalformedError(messageOf(error));
  }
}
