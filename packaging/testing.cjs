// SPDX-License-Identifier: Apache-2.0
// `rmq/testing` for `require`. The broker is an ES module with worker threads and a native lock, which Jest's
// sandbox can't load. Node.js's own loader runs it beside the sandbox.
"use strict";
const { join } = require("node:path");
const { pathToFileURL } = require("node:url");
const { constants, runInThisContext } = require("node:vm");

exports.startTestBroker = async function startTestBroker(options) {
  const load = runInThisContext("(url) => import(url)", {
    importModuleDynamically: constants.USE_MAIN_CONTEXT_DEFAULT_LOADER,
  });
  const testing = await load(pathToFileURL(join(__dirname, "..", "testing.js")).href);
  return await testing.startTestBroker(options);
};
