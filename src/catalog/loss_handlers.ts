// SPDX-License-Identifier: Apache-2.0
/** The requests about the changes that a recovery loses, which brokers and name servers serve alike. */
import { auditChange } from "../access/audit.ts";
import type { OpenedAccess } from "../access/open.ts";
import { SOURCE_FIELD } from "../protocol/bodies/catalog.ts";
import { encodeJson } from "../protocol/java_json.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { refused } from "../protocol/response_error.ts";
import type { Handler, HandlerTable } from "../remoting/request.ts";
import type { HomeLink } from "./home_link.ts";
import { partsAt, type StateAnswer } from "./questions.ts";
import { type Replica, summaryOf } from "./replica.ts";

export function lossHandlers(
  replica: Replica,
  link: Pick<HomeLink, "at">,
  { requireSuperUser }: Pick<OpenedAccess, "requireSuperUser">,
): HandlerTable {
  return new Map<number, Handler>([
    [RequestCode.COMPARE_CATALOG, async (request) => {
      requireSuperUser(request, "the catalog");
      const address = request.fields?.[SOURCE_FIELD];
      if (address === undefined) throw refused(`the field ${SOURCE_FIELD} is missing`);
      const source = link.at(address);
      const { history } = await source<StateAnswer>({ kind: "state" });
      const changes = await replica.changesLostTo(history, partsAt(source));
      return { code: ResponseCode.SUCCESS, body: encodeJson(summaryOf(changes)) };
    }],
    [RequestCode.DISMISS_LOST_CHANGES, (request) => {
      requireSuperUser(request, "the catalog");
      replica.save({ lost: undefined });
      auditChange(request, "dismissed the lost changes of the catalog");
      return { code: ResponseCode.SUCCESS };
    }],
  ]);
}
