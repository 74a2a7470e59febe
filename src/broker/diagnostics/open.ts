// SPDX-License-Identifier: Apache-2.0
import { Decisions } from "./decisions.ts";
import { DelayedCounts } from "./delayed_counts.ts";
import type { Inquiry, InquiryParts } from "./diagnostics.ts";
import { Standstills } from "./standstills.ts";

export function openInquiry(parts: InquiryParts): Inquiry {
  return {
    ...parts,
    standstills: new Standstills(parts),
    decisions: new Decisions(parts),
    delayedCounts: new DelayedCounts(parts),
  };
}
