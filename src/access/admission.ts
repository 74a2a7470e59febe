// SPDX-License-Identifier: Apache-2.0
/** Whether a server's users are recent enough to admit clients by: the access lease and the catalog both have a say. */
import { RequestCode } from "../protocol/request_code.ts";
import type { AccessLease } from "./lease.ts";

const OUT_OF_TOUCH =
  "this broker is out of touch with its broker set, so its users may be outdated; use another member";

/** These tell operators why a server refuses clients, or mend that. Their handlers still need a valid signature. */
const REPAIRS = [
  RequestCode.GET_BROKER_EPOCH_CACHE,
  RequestCode.GET_CATALOG_STATUS,
  RequestCode.COMPARE_CATALOG,
  RequestCode.ADOPT_CATALOG,
  RequestCode.DISMISS_LOST_CHANGES,
];

export interface CatalogCondition {
  /** Why clients are refused, if they are. */
  readonly obstacle: string | undefined;
  /** Whether the server works as if it had no catalog. */
  readonly isApart: boolean;
}

export class Admission {
  /** Set once the catalog is open. */
  catalog: CatalogCondition | undefined;
  readonly #lease: Pick<AccessLease, "isHeld"> | undefined;
  readonly #spared: ReadonlySet<string>;

  /**
   * @param ownUser the user of `innerClientAuthenticationCredentials`. It is always admitted, because the server
   *   could not recover otherwise
   * @param spared further request codes that are served to every known user
   */
  constructor(
    readonly ownUser: string | undefined,
    lease?: Pick<AccessLease, "isHeld">,
    spared: readonly number[] = [],
  ) {
    this.#lease = lease;
    this.#spared = new Set([...REPAIRS, ...spared].map(String));
  }

  /** Why clients are refused, if they are. */
  get obstacle(): string | undefined {
    return this.#lease?.isHeld === false ? OUT_OF_TOUCH : this.catalog?.obstacle;
  }

  /** @param request see `Caller.request` */
  spares(request: string): boolean {
    return this.#spared.has(request);
  }
}
