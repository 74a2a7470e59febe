// SPDX-License-Identifier: Apache-2.0
/** The project's own rules for `deno lint`: shortcuts that save a line and cost the reader a second look. */
import { fileURLToPath } from "node:url";

const SRC = fileURLToPath(new URL("../../src/", import.meta.url));

function sourceRule(visitor: (context: Deno.lint.RuleContext) => Deno.lint.LintVisitor): Deno.lint.Rule {
  return { create: (context) => context.filename.startsWith(SRC) ? visitor(context) : {} };
}

/** A text that ends inside a command line, where its next argument would follow. Our own words may follow the family. */
const OPEN_COMMAND =
  /\brmq (acl|broker|client|cluster|config|context|dlq|doctor|group|kv|message|mqtt|offset|quota|store|topic|user)( [\w-]+)+[ =]['"]?$/;
const HAND_BUILT = "Build this command with rmqCommand, which quotes its arguments";

const plugin: Deno.lint.Plugin = {
  name: "rmq",
  rules: {
    "no-hand-built-command": sourceRule((context) => ({
      TemplateLiteral(node) {
        if (node.quasis.slice(0, -1).some(({ cooked }) => OPEN_COMMAND.test(cooked))) {
          context.report({ node, message: HAND_BUILT });
        }
      },
      BinaryExpression(node) {
        const { left, right } = node;
        const last = left.type === "BinaryExpression" ? left.right : left;
        if (last.type !== "Literal" || right.type === "Literal") return;
        if (OPEN_COMMAND.test(String(last.value))) context.report({ node, message: HAND_BUILT });
      },
    })),
    "no-assignment-in-expression": sourceRule((context) => ({
      AssignmentExpression(node) {
        const parent = node.parent.type === "SequenceExpression" ? node.parent.parent : node.parent;
        if (parent.type === "ExpressionStatement" || parent.type === "ForStatement") return;
        context.report({ node, message: "Write this assignment as a statement of its own" });
      },
    })),
    "no-comma-operator": sourceRule((context) => ({
      SequenceExpression(node) {
        if (node.parent.type === "ForStatement") return;
        context.report({ node, message: "Write these expressions as separate statements" });
      },
    })),
    "no-literal-spread": sourceRule((context) => ({
      "SpreadElement > ObjectExpression"(node: Deno.lint.ObjectExpression) {
        context.report({ node, message: "Write these fields without the spread" });
      },
    })),
  },
};

export default plugin;
