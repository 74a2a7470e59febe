// SPDX-License-Identifier: Apache-2.0
/** Starts and stops the web console. It is a client of the cluster, like the admin commands. */
import { systemClock } from "../base/loop/system_clock.ts";
import { listenHttp } from "../base/http/listen.ts";
import { type AppOptions, consoleApp } from "./app.tsx";
import { Gate } from "./login/gate.ts";
import type { Connect, Credentials } from "./login/verify.ts";
import { Observer } from "./observe/observer.ts";
import { Observers } from "./observe/observers.ts";
import { NO_USERS, Site, type SiteOptions } from "./web/site.ts";

export interface ConsoleOptions
  extends SiteOptions, Pick<AppOptions, "isReadOnly" | "brokerDefaults" | "runQuery"> {
  /** 0 picks a free port. */
  readonly port: number;
  readonly connect: Connect;
  /** Signs the observer's requests, and no others. */
  readonly account: Credentials | undefined;
  /** The time between two looks at the cluster. */
  readonly roundMs?: number | undefined;
}

export interface RunningConsole {
  readonly url: string;
  readonly port: number;
  stop(): Promise<void>;
}

/** @throws Error if the address is not allowed or the port can't be bound */
export async function startConsole(options: ConsoleOptions): Promise<RunningConsole> {
  const { connect, account } = options;
  const hasAccount = account !== undefined;
  const site = new Site(options, hasAccount);
  const observer = new Observer(connect(account), { roundMs: options.roundMs });
  const gate = new Gate({ clock: systemClock, connect, observer, hasAccount, isLocal: site.isLocal });
  const observers = new Observers({
    clock: systemClock,
    connect,
    whole: observer,
    roundMs: options.roundMs,
    isOpen: (reader) => gate.sessions.has(reader),
  });
  const stopping = new AbortController();
  const app = consoleApp({ ...options, site, observer, observers, gate, stopping: stopping.signal });
  const listener = await listenHttp(app, options.bindAddress, options.port, options.tls).catch((error) => {
    observers.stop();
    throw error;
  });
  const url = site.url(listener.port);
  const stop = async () => {
    stopping.abort();
    observers.stop();
    observer.stop();
    gate.close();
    await listener.stop();
  };
  void observer.run();
  // If no broker responds yet, every login makes the same check.
  if (!site.isLocal && await observer.refresh().then(() => gate.isClusterOpen())) {
    await stop();
    throw new Error(`the console can't serve ${url}: brokers accept unsigned requests, and ${NO_USERS}`);
  }
  return { url, port: listener.port, stop };
}
