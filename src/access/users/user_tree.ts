// SPDX-License-Identifier: Apache-2.0
/** Users by name, with the sums by which two servers compare them. */
import { SumTree } from "../../base/collections/sum_tree.ts";
import { bytesOf, type User } from "./user.ts";

export class UserTree extends SumTree<User> {
  /** The sum of `bytesOf`. */
  byteCount = 0;

  constructor() {
    super(
      ({ username }) => username,
      ({ username, secret, isSuper, isDisabled, rules }) =>
        JSON.stringify([username, secret, isSuper, isDisabled]) + rules.text,
    );
  }

  protected override count(leafId: number, user: User, sign: number): void {
    super.count(leafId, user, sign);
    this.byteCount += sign * bytesOf(user);
  }
}
