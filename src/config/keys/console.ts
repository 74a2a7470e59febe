// SPDX-License-Identifier: Apache-2.0
import { area, key } from "../key.ts";
import { flag, host, nameServers, port, text } from "../kinds.ts";

export const DEFAULT_CONSOLE_PORT = 8876;

export const consoleArea = area("Web console", {
  consolePort: key(port(), undefined).as("consolePort")
    .doc(
      `Port of the console; 0 disables it. If unset, only \`rmq standalone\` opens one, on ${DEFAULT_CONSOLE_PORT}.`,
    ),
  consoleBindAddress: key(host(), "127.0.0.1").as("consoleBindAddress")
    .doc("Address to listen on. Any other than loopback needs access control and consoleUrl."),
  consoleUrl: key(text("URL"), "").as("consoleUrl")
    .doc("The https:// address that people open. Without consoleCertPath, a proxy must terminate TLS."),
  consoleCertPath: key(text("path"), "").as("consoleCertPath").doc("PEM certificate chain, to serve HTTPS."),
  consoleKeyPath: key(text("path"), "").as("consoleKeyPath").doc("PEM private key of that certificate."),
  consoleNamesrvAddr: key(nameServers(), "").as("consoleNameServers")
    .doc(
      "All name servers, which changes must reach. If empty, this name server, or a broker's namesrvAddr.",
    ),
  consoleAccessKey: key(text(), "").as("consoleAccessKey")
    .doc(
      "Account that collects the figures. If empty, innerClientAuthenticationCredentials or initAuthenticationUser.",
    ),
  consoleSecretKeyFile: key(text("path"), "").as("consoleSecretKeyFile").doc(
    "File with that account's password.",
  ),
  consoleReadOnly: key(flag(), false).as("consoleReadOnly").doc("Reject all changes through the console."),
}, "Only in rmq. See [the console](../operate/console.md).");
