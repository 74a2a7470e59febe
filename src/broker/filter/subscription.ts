// SPDX-License-Identifier: Apache-2.0
/**
 * Selects a consumer's messages, by tag or (if enabled) by an SQL92 expression over properties. Queue entries
 * hold the tag's hash, so most messages with other tags are never read. As in Apache, a group with an invalid
 * expression is still registered and gets the error when it pulls.
 */
import { ExpressionError } from "./sql/expression_error.ts";
import {
  ALL_TAGS,
  isTagExpression,
  SQL_EXPRESSION,
  type SubscriptionData,
  TAG_EXPRESSION,
} from "../../protocol/bodies/subscription_data.ts";
import { javaHashCode } from "../../protocol/message/java_string.ts";
import { Property } from "../../protocol/message/properties.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { MessageFilter } from "../../store/types.ts";
import { compiled, ExpressionFilter, TagFilter } from "./message_filter.ts";

/** One group's subscription to one topic. */
export class Subscription implements SubscriptionData {
  readonly topic: string;
  readonly subString: string;
  readonly tagsSet: readonly string[];
  readonly codeSet: readonly number[];
  readonly subVersion: number;
  readonly expressionType: string;
  readonly classFilterMode: boolean;
  #filter: MessageFilter | undefined;
  #text: string | undefined;
  #isValid: boolean | undefined;

  constructor(data: SubscriptionData) {
    this.topic = data.topic;
    this.subString = data.subString;
    this.subVersion = data.subVersion;
    this.expressionType = data.expressionType;
    this.classFilterMode = data.classFilterMode;
    const lacksCodes = data.codeSet.length === 0 && isTagExpression(data.expressionType);
    this.tagsSet = isTagExpression(data.expressionType) && data.tagsSet.length === 0
      ? tagsOf(data.subString)
      : data.tagsSet;
    this.codeSet = lacksCodes ? this.tagsSet.map((tag) => javaHashCode(tag)) : data.codeSet;
    const takesAll = this.classFilterMode || !isTagExpression(this.expressionType) || isAll(this.subString);
    if (takesAll) return;
    // Go clients hash a tag's bytes, which gives the wrong code for non-ASCII tags.
    const codes = new Set([...this.codeSet, ...this.tagsSet.map((tag) => javaHashCode(tag))]);
    this.#filter = new TagFilter([...codes]);
  }

  /**
   * Undefined if every message matches.
   * @throws ResponseError SUBSCRIPTION_PARSE_FAILED with the position of the syntax error
   */
  get filter(): MessageFilter | undefined {
    if (this.#filter === undefined && !this.classFilterMode && !isTagExpression(this.expressionType)) {
      this.#filter = this.#expressionFilter();
    }
    return this.#filter;
  }

  /** See `filterText`. */
  get text(): string {
    this.#text ??= filterText(this);
    return this.#text;
  }

  /** Whether the expression can be read. */
  get isValid(): boolean {
    if (this.#isValid !== undefined) return this.#isValid;
    try {
      void this.filter;
      this.#isValid = true;
    } catch {
      this.#isValid = false;
    }
    return this.#isValid;
  }

  /** Whether a consumer with this subscription gets the message. Unlike `filter`, it compares the tags themselves. */
  selects(properties: ReadonlyMap<string, string>): boolean {
    if (!this.isValid) return false;
    if (this.filter === undefined) return true;
    return this.filter.properties?.matches(properties) ??
      this.tagsSet.includes(properties.get(Property.TAGS) ?? "");
  }

  #expressionFilter(): ExpressionFilter {
    if (this.expressionType !== SQL_EXPRESSION) {
      const type = this.expressionType.slice(0, 128);
      throw new ResponseError(ResponseCode.SUBSCRIPTION_PARSE_FAILED, `unknown expression type ${type}`);
    }
    try {
      return new ExpressionFilter(compiled(this.subString));
    } catch (error) {
      if (!(error instanceof ExpressionError)) throw error;
      throw new ResponseError(
        ResponseCode.SUBSCRIPTION_PARSE_FAILED,
        `the expression of the subscription to ${this.topic} can't be read, ${error.message}: ${
          this.subString.slice(0, 512)
        }`,
      );
    }
  }

  /** Parses the expression of a request. @throws ResponseError SUBSCRIPTION_PARSE_FAILED if it has no tag */
  static parse(
    topic: string,
    expression: string | undefined,
    expressionType: string | undefined,
    subVersion = 0,
  ): Subscription {
    if (!isTagExpression(expressionType)) {
      return new Subscription({
        topic,
        subString: expression ?? "",
        expressionType: expressionType!,
        subVersion,
        tagsSet: [],
        codeSet: [],
        classFilterMode: false,
      });
    }
    const subString = expression === undefined || expression === "" ? ALL_TAGS : expression;
    if (subString.replaceAll("|", "") === "") {
      throw new ResponseError(
        ResponseCode.SUBSCRIPTION_PARSE_FAILED,
        `the subscription ${subString.slice(0, 128)} names no tag`,
      );
    }
    return new Subscription({
      topic,
      subString,
      tagsSet: [],
      codeSet: [],
      subVersion,
      expressionType: TAG_EXPRESSION,
      classFilterMode: false,
    });
  }

  /** Like `parse`, but also throws on a syntax error in an SQL92 expression. */
  static checked(
    topic: string,
    expression: string,
    expressionType: string,
    subVersion: number,
  ): Subscription {
    const subscription = Subscription.parse(topic, expression, expressionType, subVersion);
    void subscription.filter;
    return subscription;
  }

  /** Whether a message with this tags code (32-bit hash, sign-extended; 0 without tag) may be wanted. */
  matches(tagsCode: number): boolean {
    return this.filter === undefined || this.filter.matchesEntry(tagsCode);
  }
}

/**
 * Rejects expression types that the broker does not evaluate. The remark is Apache's: users search for it.
 * @param propertyFilter whether SQL92 is enabled
 * @throws ResponseError SYSTEM_ERROR
 */
export function requireServedExpression(expressionType: string | undefined, propertyFilter: boolean): void {
  if (isTagExpression(expressionType) || (propertyFilter && expressionType === SQL_EXPRESSION)) return;
  throw new ResponseError(
    ResponseCode.SYSTEM_ERROR,
    `The broker does not support consumer to filter message by ${expressionType!.slice(0, 128)}`,
  );
}

/** The expression in a form that does not depend on the order and spacing of tags. */
export function filterText(
  { subString, expressionType }: Pick<SubscriptionData, "subString" | "expressionType">,
): string {
  return isTagExpression(expressionType) ? tagsOf(subString).sort().join("||") || ALL_TAGS : `(${subString})`;
}

function isAll(subString: string): boolean {
  return subString === "" || subString === ALL_TAGS;
}

function tagsOf(subString: string): string[] {
  if (isAll(subString)) return [];
  const tags = subString.split("||").map((tag) => tag.trim()).filter((tag) => tag !== "");
  return [...new Set(tags)];
}
