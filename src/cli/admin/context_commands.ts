// SPDX-License-Identifier: Apache-2.0
import { resolve } from "node:path";
import { rmqCommand } from "../../base/text/command_line.ts";
import { UsageError } from "../../base/usage_error.ts";
import { adminCommand, clusterOptions } from "./command.ts";
import { connectionOf, connectionOptions, contextNamed, readContexts, writeContexts } from "./contexts.ts";
import { clusterOptionsOf } from "./cluster_options.ts";
import { quote } from "../command/text.ts";
import { byName } from "../../admin/names.ts";
import type { Options } from "../command/args.ts";

const nameOperand = { name: "NAME", kind: "context" } as const;

const savedOptions: Options = {
  ...connectionOptions,
  namesrv: { ...clusterOptions.namesrv, help: "Name servers as host:port, separated by ; (required)" },
};

const add = adminCommand({
  name: "add",
  summary: "Save connection options under a name",
  help: "Contexts are kept in rmq/contexts.json under $XDG_CONFIG_HOME or ~/.config. Of files such as the " +
    "secret key, only the path is saved.",
  isLocal: true,
  operands: [{ name: "NAME" }],
  options: {
    ...savedOptions,
    replace: { help: "Overwrite an existing context" },
  },
  examples: [["context add prod -n 10.0.0.1:9876 --timeout 10s", "Save any of the common options"], [
    "topic list --context prod",
    "Use them for one command",
  ]],
  async run({ given, operands: [name], out, surroundings: { environment } }) {
    if (!/^[\p{L}\p{N}][\p{L}\p{N}_.-]*$/u.test(name)) {
      throw new UsageError(`invalid context name ${quote(name)}: use letters, digits, _, . and -.`);
    }
    if (!given.namesrv) throw new UsageError("--namesrv is required.");
    // Rejects invalid options now, not at their first use.
    clusterOptionsOf(given, {});
    const saved = readContexts(environment);
    if (saved.contexts.has(name) && !given.replace) {
      throw new Error(`context ${name} already exists; pass --replace.`);
    }
    const options = Object.entries(connectionOf(given)).map(([key, value]) => {
      return [key, connectionOptions[key].value === "FILE" ? resolve(String(value)) : value];
    });
    saved.contexts.set(name, Object.fromEntries(options));
    writeContexts(environment, saved);
    await out.line(
      `Saved ${name}. Select it with --context ${name} or \`${rmqCommand`context use ${name}`}\`.`,
    );
  },
});

const list = adminCommand({
  name: "list",
  summary: "List saved contexts",
  isLocal: true,
  examples: [["context list", "Show each context's options, and which is the default"]],
  json: `{"contexts": [{"context", "isDefault", "options": {name: value}}]}`,
  async run({ out, surroundings }) {
    const saved = readContexts(surroundings.environment);
    const contexts = [...saved.contexts].sort(([a], [b]) => byName(a, b)).map(([context, options]) => ({
      context,
      isDefault: context === saved.current,
      options,
    }));
    if (out.isJson) return await out.json({ contexts });
    if (contexts.length === 0) return await out.line("No contexts. Save one with `rmq context add`.");
    await out.table({
      columns: [{ head: "CONTEXT" }, { head: "DEFAULT" }, { head: "OPTIONS" }],
      rows: contexts.map(({ context, isDefault, options }) => [
        context,
        isDefault ? "yes" : "no",
        Object.entries(options).map(([key, value]) => value === true ? `--${key}` : `--${key} ${value}`).join(
          " ",
        ),
      ]),
    });
  },
});

const use = adminCommand({
  name: "use",
  summary: "Make a context the default",
  help: "A command takes the first of: --context, -n, $RMQ_CONTEXT, $NAMESRV_ADDR, the default context. " +
    "Options on the command line override those of a context. Confirmation prompts name the context.",
  isLocal: true,
  operands: [{ ...nameOperand, isOptional: true }],
  options: { none: { help: "Use no context by default" } },
  examples: [["context use prod", "Direct later commands at prod"], ["context use --none", "Undo that"]],
  async run({ given, operands, out, surroundings: { environment, complain } }) {
    const current = operands.at(0);
    if (given.none === (current !== undefined)) throw new UsageError("pass either NAME or --none.");
    const saved = readContexts(environment);
    if (current !== undefined) contextNamed(saved, current);
    writeContexts(environment, { ...saved, current });
    await out.line(
      current === undefined ? "No context is the default." : `The default context is ${current}.`,
    );
    const variable = ["RMQ_CONTEXT", "NAMESRV_ADDR"].find((name) => environment?.[name]);
    if (variable !== undefined) complain(`warning: ${variable} is set and takes precedence.\n`);
  },
});

const remove = adminCommand({
  name: "delete",
  summary: "Delete a saved context",
  isLocal: true,
  operands: [nameOperand],
  examples: [["context delete prod", "Forget the options; the cluster is not affected"]],
  async run({ operands: [name], out, surroundings: { environment } }) {
    const saved = readContexts(environment);
    contextNamed(saved, name);
    saved.contexts.delete(name);
    writeContexts(environment, { ...saved, current: saved.current === name ? undefined : saved.current });
    await out.line(`Deleted the context ${name}.`);
  },
});

export const contextCommands = [add, list, use, remove];
