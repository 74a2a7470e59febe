// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { after, before, test } from "node:test";
import { reset } from "@logtape/logtape";
import { run } from "../../../src/cli/run.ts";
import { OWN_BUILD } from "../../../src/base/own_build.ts";
import { VERSION } from "../../../src/base/version.ts";
import { freePort } from "../../harness/processes/ports.ts";

let directory: string;

before(() => {
  directory = mkdtempSync(join(tmpdir(), "rmq-cli-"));
});

after(async () => {
  await reset();
  rmSync(directory, { recursive: true, force: true });
});

/** Runs a command line, and requests a stop once `untilPrinted` appears. */
async function rmq(
  args: string[],
  untilPrinted?: RegExp,
): Promise<{ status: number; out: string; err: string }> {
  let [out, err] = ["", ""];
  let stop = () => {};
  const stopRequested = new Promise<void>((resolve) => stop = resolve);
  const status = await run(args, {
    print(text) {
      out += text;
      if (untilPrinted?.test(out)) stop();
    },
    complain: (text) => void (err += text),
    stopRequested,
  });
  return { status, out, err };
}

function file(name: string, content: string): string {
  const path = join(directory, name);
  writeFileSync(path, content);
  return path;
}

/** `--set` options that keep a broker away from the home directory and from fixed ports. */
function ownStore(name: string): string[] {
  return ["--set", `storePathRootDir=${join(directory, name)}`, "--set", "listenPort=0"];
}

test("rmq --help lists the commands, and each has its own help", async () => {
  const { status, out } = await rmq(["--help"]);
  assert.equal(status, 0);
  for (const command of ["namesrv", "broker", "standalone"]) {
    assert.match(out, new RegExp(`^  ${command} +[A-Z]`, "m"));
    const help = await rmq([command, "--help"]);
    assert.deepEqual([help.status, help.err], [0, ""]);
    assert.match(help.out, new RegExp(`^  rmq ${command} \\[options\\]$`, "m"));
    assert.match(help.out, /^ +-h, --help +Show this help$/m);
    assert.equal((await rmq([command, "-h"])).out, help.out);
  }
});

test("Apache's long option names are known", async () => {
  const { out } = await rmq(["broker", "--help"]);
  for (const name of ["--configFile", "--namesrvAddr", "--printConfigItem", "--printImportantConfig"]) {
    assert.ok(out.includes(name), name);
  }
});

test("rmq --help fits 80 columns and lists lazily loaded commands", async () => {
  const { out } = await rmq(["--help"]);
  assert.deepEqual(out.split("\n").slice(1).filter((line) => line.length > 80), []);
  for (
    const family of ["cluster", "topic", "group", "message", "offset", "kv", "top", "doctor", "completion"]
  ) {
    assert.match(out, new RegExp(`^  ${family} +[A-Z]`, "m"));
  }
});

test("rmq --version prints the version as its second word, and then the commit", async () => {
  const commit = OWN_BUILD.commit === undefined ? "" : ` (${OWN_BUILD.commit})`;
  assert.deepEqual(await rmq(["--version"]), { status: 0, out: `rmq ${VERSION}${commit}\n`, err: "" });
});

test("no command, or an unknown one, is an error", async () => {
  const none = await rmq([]);
  assert.deepEqual([none.status, none.out], [1, ""]);
  assert.match(none.err, /rmq COMMAND \[options\]/);
  const unknown = await rmq(["brokr"]);
  assert.deepEqual(unknown, {
    status: 1,
    out: "",
    err: 'rmq: unknown command "brokr"; did you mean "broker"?\nTry `rmq --help`.\n',
  });
});

test("a wrong option is an error that points to the help", async () => {
  const { status, out, err } = await rmq(["broker", "--bogus"]);
  assert.deepEqual([status, out], [1, ""]);
  assert.equal(err, "rmq broker: unknown option --bogus.\nTry `rmq broker --help`.\n");
  assert.match(
    (await rmq(["broker", "--log-level", "loud", "-p"])).err,
    /--log-level takes debug, info, warning or error/,
  );
});

test("broker -p prints all keys as key=value, after the file, --set and -n", async () => {
  const path = file("p.conf", "brokerName=from-file\nregionId=from-file\nnamesrvAddr=a:1\nmy.own=x\n");
  const sets = ["--set", "regionId=from-set", "--set", "namesrvAddr=b:2", ...ownStore("p")];
  const { status, out, err } = await rmq(["broker", "-c", path, ...sets, "-n", "c:3", "-p"]);
  assert.equal(status, 0);
  const entries = new Map(out.trimEnd().split("\n").map((line) => [line.split("=", 1)[0], line]));
  assert.ok(entries.size > 450);
  const shown = ["brokerName", "regionId", "namesrvAddr", "my.own", "flushDiskType", "haMasterAddress"];
  assert.deepEqual(shown.map((key) => entries.get(key)), [
    "brokerName=from-file",
    "regionId=from-set",
    "namesrvAddr=c:3",
    "my.own=x",
    "flushDiskType=ASYNC_FLUSH",
    "haMasterAddress=",
  ]);
  assert.match(err, /p\.conf:4: my\.own is not a known key/);
  assert.ok(!existsSync(join(directory, "p")), "printing touches no store");
});

test("broker -m prints the important keys only", async () => {
  const { status, out, err } = await rmq(["broker", "-m", ...ownStore("m")]);
  assert.deepEqual([status, err], [0, ""]);
  assert.match(out, /^brokerRole=ASYNC_MASTER$/m);
  assert.doesNotMatch(out, /^bindAddress=/m);
});

test("namesrv -p prints a name server's keys, and -n is accepted", async () => {
  const path = file("namesrv.conf", "listenPort=1234\n");
  const { status, out, err } = await rmq(["namesrv", "-c", path, "-n", "a:1", "-p"]);
  assert.deepEqual([status, err], [0, ""]);
  assert.match(out, /^listenPort=1234$/m);
  assert.match(out, /^enableTopicList=true$/m);
});

test("a bad configuration ends with status 1 and all its problems, before the store is touched", async () => {
  const path = file("bad.conf", "storeType=defaultRocksDB\nbrokerId=-2\nfileReservedTime=x\n");
  const { status, out, err } = await rmq(["broker", "-c", path, ...ownStore("bad")]);
  assert.deepEqual([status, out], [1, ""]);
  assert.deepEqual(err.split("\n").map((line) => line.slice(0, path.length + 2)), [
    `${path}:1`,
    `${path}:2`,
    `${path}:3`,
    "",
  ]);
  assert.doesNotMatch(err, /^ +at /m);
  assert.ok(!existsSync(join(directory, "bad")));
});

test("a missing file gives a clear error", async () => {
  const { status, err } = await rmq(["namesrv", "-c", join(directory, "missing.conf")]);
  assert.equal(status, 1);
  assert.match(err, /^The configuration file .*missing\.conf can't be read: .*\.\n$/);
});

test("namesrv prints Apache's boot message and stops on request", async () => {
  const path = file(
    "small.conf",
    `listenPort=0\nbindAddress=127.0.0.1\nkvConfigPath=${join(directory, "kv.json")}\n`,
  );
  const { status, out, err } = await rmq(["namesrv", "-c", path], /boot success/);
  assert.deepEqual([status, err], [0, ""]);
  const [loaded, started] = out.split("\n");
  assert.equal(loaded, `load config properties file OK, ${path}`);
  assert.match(started, /^The Name Server boot success\. serializeType=JSON, address 127\.0\.0\.1:\d+$/);
});

test("broker prints Apache's boot message, with the name server only if it has one", async () => {
  const sets = ["--set", "brokerName=b-1", "--set", "brokerIP1=127.0.0.1", "--set", "bindAddress=127.0.0.1"];
  const { status, out, err } = await rmq(["broker", ...sets, ...ownStore("lone"), "-n", ""], /boot success/);
  assert.equal(status, 0, err);
  assert.match(out, /^The broker\[b-1, 127\.0\.0\.1:\d+\] boot success\. serializeType=JSON\n$/);
  assert.match(err, /no name server is named, so clients don't find this broker/);
});

test("a store that can't be opened is named, with the key that says where it is", async () => {
  const path = join(file("plain", "no directory"), "store");
  const { status, err } = await rmq(["broker", "--set", `storePathRootDir=${path}`, "--set", "listenPort=0"]);
  assert.equal(status, 1);
  assert.match(err, /^rmq broker: the store \S+\/plain\/store \(storePathRootDir\) can't be opened: .*\n$/);
});

test("brokers in one process that share a store, log or port are rejected before any starts", async () => {
  const [one, two] = ["one", "two"].map((name) => file(`${name}.properties`, `brokerName=${name}\n`));
  const apart = file("apart.properties", `storePathRootDir=${join(directory, "apart")}\n`);
  const home = await rmq(["broker", "-c", one, "-c", two]);
  assert.deepEqual([home.status, home.out], [1, ""]);
  assert.match(
    home.err,
    /one\.properties and \S+two\.properties both want the store \S+ \(storePathRootDir\)/,
  );
  const port = await rmq(["broker", "-c", one, "-c", apart]);
  assert.match(port.err, /both want the port 10911 \(listenPort\): give each its own\.$/m);
  const copied = ["first", "second"].map((name, index) =>
    file(
      `${name}.properties`,
      `storePathRootDir=${join(directory, name)}\nstorePathCommitLog=${join(directory, "log")}\n` +
        `listenPort=${20_000 + 10 * index}\n`,
    )
  );
  const log = await rmq(["broker", "-c", copied[0], "-c", copied[1]]);
  assert.match(log.err, /both want the log \S+log \(storePathCommitLog\): give each its own\.$/m);
  const missing = await rmq(["broker", "-c", one, "-c", join(directory, "nowhere")]);
  assert.match(missing.err, /^The configuration file \S+nowhere can't be read/);
});

test("brokers in one process get separate logs even if their files have the same name", async () => {
  const files = ["a", "b"].map((name, index) => {
    mkdirSync(join(directory, name));
    return file(`${name}/broker.conf`, `storePathRootDir=/${name}\nlistenPort=${20_000 + 10 * index}\n`);
  });
  const directories: string[] = [];
  await run(["broker", ...files.flatMap((file) => ["-c", file])], {
    print() {},
    complain() {},
    stopRequested: Promise.resolve(),
    logDirectory: "/logs",
    inWorker(args) {
      directories.push(args[args.indexOf("--log-dir") + 1]);
      return { ended: Promise.resolve(0), stop() {} };
    },
  });
  assert.deepEqual(directories, ["/logs/broker", "/logs/broker-2"]);
});

test("a file with a BOM and CRLF is read, and damaged UTF-16 is rejected", async () => {
  const text = "brokerName=from-windows\r\nfileReservedTime=48\r\n";
  const { out, err } = await rmq(["broker", "-p", "-c", file("windows.properties", `\ufeff${text}`)]);
  assert.equal(err, "");
  assert.match(out, /^brokerName=from-windows$/m);
  assert.match(out, /^fileReservedTime=48$/m);
  const wide = file("wide.properties", "");
  writeFileSync(wide, `\ufeff${text}\ud800`, "utf16le");
  const refused = await rmq(["broker", "-p", "-c", wide]);
  assert.deepEqual([refused.status, refused.out], [1, ""]);
  assert.match(
    refused.err,
    /wide\.properties can't be read: it begins as UTF-16 text.*save it as UTF-8\.\n$/,
  );
});

test("standalone runs both, keeps everything in its directory, and tells the broker of the name server", async () => {
  const store = join(directory, "standalone");
  const args = [
    "standalone",
    "--set=consolePort=0",
    "--store",
    store,
    "--namesrv-port",
    "0",
    "--set",
    "listenPort=0",
    "--set",
    "brokerName=b-2",
  ];
  const quiet = [
    "--set",
    "bindAddress=127.0.0.1",
    "--set",
    "orderMessageEnable=true",
    "--log-level",
    "error",
  ];
  const { status, out, err } = await rmq([...args, ...quiet], /The broker.*boot success/);
  assert.equal(status, 0, err);
  const [nameServer, broker] = out.split("\n");
  const port = /^The Name Server boot success\. serializeType=JSON, address 127\.0\.0\.1:(\d+)$/.exec(
    nameServer,
  )?.[1];
  assert.match(
    broker,
    new RegExp(
      `^The broker\\[b-2, 127\\.0\\.0\\.1:\\d+\\] boot success\\. .* name server is 127\\.0\\.0\\.1:${port}$`,
    ),
  );
  assert.match(err, new RegExp(`Name server +127.0.0.1:${port} .*Data +${store}\n.*Ctrl-C`, "s"));
  assert.ok(existsSync(join(store, "commitlog")));
  assert.ok(!existsSync(join(store, "abort")), "it was stopped in order");
});

test(
  "standalone advertises the address that it is bound to",
  { skip: process.platform !== "linux" },
  async () => {
    const settings = ["bindAddress=127.0.0.2", "listenPort=0", "consolePort=0"].map((one) => `--set=${one}`);
    const more = ["--store", join(directory, "bound"), "--namesrv-port", "0", "--log-level", "error"];
    const { status, out, err } = await rmq(["standalone", ...settings, ...more], /The broker.*boot success/);
    assert.equal(status, 0, err);
    assert.match(out, /^The broker\[.*, 127\.0\.0\.2:\d+\] boot success.* name server is 127\.0\.0\.2:\d+$/m);
    assert.doesNotMatch(err, /127\.0\.0\.1/);
  },
);

test("a port in use gives a clear error, and the store is closed", async () => {
  const occupant = createServer();
  await new Promise<void>((resolve) => occupant.listen(0, "127.0.0.1", resolve));
  const { port } = occupant.address() as AddressInfo;
  try {
    const address = ["--set", "bindAddress=127.0.0.1", "--set", `listenPort=${port}`];
    const nameServer = await rmq([
      "namesrv",
      ...address,
      "--set",
      `configStorePath=${join(directory, "none")}`,
    ]);
    assert.equal(nameServer.status, 1);
    assert.equal(
      nameServer.err,
      `rmq namesrv: the name server can't listen on 127.0.0.1:${port}: the port is in use\n`,
    );
    const more = ["--set", `haListenPort=${await freePort()}`, "--log-level", "error"];
    const broker = await rmq(["broker", ...ownStore("taken"), ...address, ...more]);
    assert.equal(broker.status, 1);
    assert.match(broker.err, new RegExp(`^rmq broker: .*127\\.0\\.0\\.1:${port}.* in use\n$`));
    assert.ok(!existsSync(join(directory, "taken", "abort")));
  } finally {
    occupant.close();
  }
});

test("runtime configuration changes survive a restart", async () => {
  const store = join(directory, "changed");
  const first = await rmq(["broker", "-p", ...ownStore("changed")]);
  assert.match(first.out, /^fileReservedTime=72$/m);
  const { loadBrokerConfiguration } = await import("../../../src/config/broker_config.ts");
  const { sourceOfKey } = await import("../../../src/config/sources.ts");
  const { configuration } = loadBrokerConfiguration({
    overriding: [sourceOfKey("--set", "storePathRootDir", store)],
  });
  configuration.update(new Map([["fileReservedTime", "12"]]));
  assert.equal(readFileSync(join(store, "config", "broker.properties"), "latin1"), "fileReservedTime=12\n");
  const second = await rmq(["broker", "-p", ...ownStore("changed")]);
  assert.match(second.out, /^fileReservedTime=12$/m);
});
