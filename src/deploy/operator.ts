// SPDX-License-Identifier: Apache-2.0
import type { OwnProcess } from "./programs.ts";
import type { Site } from "./site.ts";

/** The person who runs a deployment, as the command line presents them. */
export interface Operator {
  readonly process: OwnProcess;
  line(text: string): Promise<void>;
  warn(text: string): void;
  /** Updates the progress line; absent without a terminal. */
  readonly showProgress?: ((text: string) => void) | undefined;
  /** @param question without its question mark @throws Error unless the answer is yes */
  confirm(question: string): Promise<void>;
  /** Lets later commands reach the cluster by its name. */
  saveContext(site: Site): void;
  readonly stopRequested: Promise<void>;
}
