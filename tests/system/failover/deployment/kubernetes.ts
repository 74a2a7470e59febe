// SPDX-License-Identifier: Apache-2.0
/**
 * Kubernetes' own API server and controllers, on the loopback of the test's network. This process stands in for
 * the scheduler and the kubelets: it runs and probes each pod on the machine of its ordinal.
 */
import { execFile, execFileSync } from "node:child_process";
import { generateKeyPairSync } from "node:crypto";
import { writeFileSync } from "node:fs";
import { request } from "node:https";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import { eventually } from "../../../harness/until.ts";
import { Child, PATIENCE_MS } from "../../../harness/processes/child.ts";
import type { Container, ContainerHost } from "./container_host.ts";

const [API_PORT, STORE_PORT] = [6443, 6479];
const NAMESPACE = "/api/v1/namespaces/default";
const LOOK_MS = 1000;
/** A kubelet takes readiness away after three failed probes, which are 5 s apart. */
const UNREADY_MS = 10_000;

interface Pod {
  readonly container: Container;
  readonly child: Child;
  isReady?: boolean;
  lastReadyMs?: number;
  isEnding?: boolean;
}

export class Kubernetes {
  readonly #site: ContainerHost;
  readonly #token = crypto.randomUUID();
  /** By uid. */
  readonly #pods = new Map<string, Pod>();

  constructor(site: ContainerHost) {
    this.#site = site;
  }

  /** The servers end with this process. */
  async start(): Promise<void> {
    const file = (name: string) => join(this.#site.home, name);
    const store = `http://127.0.0.1:${STORE_PORT}`;
    const run = (program: string, ...args: string[]) => new Child(program, args, { name: program });
    run(
      "etcd",
      `--data-dir=${file("api-store")}`,
      `--listen-client-urls=${store}`,
      `--advertise-client-urls=${store}`,
    );
    const { privateKey } = generateKeyPairSync("ec", { namedCurve: "prime256v1" });
    writeFileSync(file("accounts.key"), privateKey.export({ type: "sec1", format: "pem" }));
    writeFileSync(file("tokens.csv"), `${this.#token},test,test,system:masters\n`);
    const server = run(
      "kube-apiserver",
      ...[
        `--etcd-servers=${store}`,
        `--cert-dir=${file("api-certs")}`,
        `--token-auth-file=${file("tokens.csv")}`,
      ],
      ...["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", `--secure-port=${API_PORT}`],
      ...["--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.98.0.0/24"],
      ...["key-file", "signing-key-file"].map((name) => `--service-account-${name}=${file("accounts.key")}`),
      ...["--service-account-issuer=test", "--disable-admission-plugins=ServiceAccount"],
    );
    await eventually(async () => {
      if (!server.isRunning) throw new Error(server.tail());
      await setTimeout(LOOK_MS);
      return (await this.#call("GET", NAMESPACE).catch(() => undefined))?.status === 200;
    }, PATIENCE_MS);
    for (
      const args of [
        ["set-cluster", "test", `--server=https://127.0.0.1:${API_PORT}`, "--insecure-skip-tls-verify"],
        ["set-credentials", "test", `--token=${this.#token}`],
        ["set-context", "test", "--cluster=test", "--user=test"],
        ["use-context", "test"],
      ]
    ) execFileSync("kubectl", [this.#configOption, "config", ...args]);
    run(
      "kube-controller-manager",
      ...[
        this.#configOption,
        "--controllers=statefulset,disruption",
        "--leader-elect=false",
        "--secure-port=0",
      ],
    );
    void this.#runPods();
  }

  async kubectl(...args: string[]): Promise<string> {
    const options = [this.#configOption, `--cache-dir=${join(this.#site.home, "kubectl")}`];
    const { stdout, stderr } = await promisify(execFile)("kubectl", [...options, ...args]);
    return stdout + stderr;
  }

  /** Asks once, as `kubectl drain` does again and again. @returns false if the disruption budget forbids it */
  async evict(name: string): Promise<boolean> {
    const eviction = { apiVersion: "policy/v1", kind: "Eviction", metadata: { name } };
    const { status, body } = await this.#call("POST", `${NAMESPACE}/pods/${name}/eviction`, eviction);
    if (status !== 201 && status !== 429) throw new Error(`${name} can't be evicted: ${body.message}`);
    return status === 201;
  }

  /** The names of the pods that run and have not been told to end. */
  podsThat(state: "run" | "are ready"): string[] {
    return [...this.#pods.values()].filter(({ isEnding, isReady }) =>
      !isEnding && (isReady || state === "run")
    )
      .map(({ container }) => container.name);
  }

  get #configOption(): string {
    return `--kubeconfig=${join(this.#site.home, "kubeconfig")}`;
  }

  async #runPods(): Promise<void> {
    while (true) {
      const { body } = await this.#call("GET", `${NAMESPACE}/pods`);
      await Promise.all((body.items ?? []).map((object) => this.#runPod(object)));
      await setTimeout(LOOK_MS);
    }
  }

  async #runPod({ metadata: { name, uid, deletionTimestamp }, spec }): Promise<void> {
    const path = `${NAMESPACE}/pods/${name}`;
    const pod = this.#pods.get(uid) ?? await this.#startPod(name, uid, spec);
    if (deletionTimestamp !== undefined && !pod.isEnding) {
      pod.isEnding = true;
      void pod.child.stop(spec.terminationGracePeriodSeconds * 1000)
        // The process was killed at the end of its grace period.
        .catch(() => {})
        .then(() => this.#call("DELETE", path, { gracePeriodSeconds: 0, preconditions: { uid } }));
    }
    if (pod.isEnding) return;
    if (!pod.child.isRunning) throw new Error(`${name} has ended\n${pod.child.tail()}`);
    const { machine, probes: [readiness] } = pod.container;
    const passes = await fetch(`http://${this.#site.hosts[machine].ip}:${readiness}`)
      .then((response) => response.text().then(() => response.ok), () => false);
    if (passes) pod.lastReadyMs = performance.now();
    const isReady = performance.now() - (pod.lastReadyMs ?? -Infinity) < UNREADY_MS;
    if (isReady === pod.isReady) return;
    const condition = { type: "Ready", status: isReady ? "True" : "False", lastTransitionTime: new Date() };
    await this.#call("PATCH", `${path}/status`, { status: { phase: "Running", conditions: [condition] } });
    pod.isReady = isReady;
    console.log(`${name} is ${isReady ? "ready" : "not ready"}`);
  }

  async #startPod(name: string, uid: string, spec): Promise<Pod> {
    const binding = { metadata: { name }, target: { kind: "Node", name: `node-${name.at(-1)}` } };
    await this.#call("POST", `${NAMESPACE}/pods/${name}/binding`, binding);
    const dataOf = async (path: string) => (await this.#call("GET", `${NAMESPACE}/${path}`)).body.data;
    const secret = Object.entries<string>(await dataOf("secrets/rmq-ha")).map((
      [key, value],
    ) => [key, atob(value)]);
    const files = { ConfigMap: await dataOf("configmaps/rmq-ha-etcd"), Secret: Object.fromEntries(secret) };
    const container = this.#site.podOf(name, spec, (kind) => files[kind]);
    const pod = { container, child: this.#site.start(container) };
    this.#pods.set(uid, pod);
    return pod;
  }

  #call(method: string, path: string, body?: object) {
    const content = body && JSON.stringify(body);
    const headers = {
      "authorization": `Bearer ${this.#token}`,
      "content-type": method === "PATCH" ? "application/merge-patch+json" : "application/json",
      "content-length": content?.length ?? 0,
    };
    return new Promise<{ status: number; body }>((resolve, reject) => {
      const to = { host: "127.0.0.1", port: API_PORT, method, path, headers, rejectUnauthorized: false };
      request(to, (response) => {
        text(response).then((json) => resolve({ status: response.statusCode!, body: JSON.parse(json) }))
          .catch(reject);
      }).on("error", reject).end(content);
    });
  }
}
