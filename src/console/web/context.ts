// SPDX-License-Identifier: Apache-2.0
import type { HttpBindings } from "@hono/node-server";
import type { Context, Hono } from "hono";
import type { View } from "../view.ts";

export interface Environment {
  Bindings: HttpBindings;
  Variables: { view: View };
}

export type App = Hono<Environment>;
export type RequestContext = Context<Environment>;

/** The view with the parameters of the matched route. */
export function viewOf(context: RequestContext): View {
  return { ...context.var.view, params: context.req.param() };
}

export async function formOf({ req }: RequestContext): Promise<URLSearchParams> {
  return new URLSearchParams(await req.text());
}

export function addressOf({ env }: RequestContext): string {
  return (env.incoming.socket.remoteAddress ?? "").replace(/^::ffff:/, "");
}
