# SPDX-License-Identifier: Apache-2.0
"""Runs each scenario named on standard input in a thread, and prints `ok NAME` or `wrong NAME`."""
import os
import sys
import threading
import traceback

import scenarios


def run(name):
    try:
        getattr(scenarios, name)(name)
        scenarios.report(f"ok {name}")
    except Exception:
        scenarios.report(f"wrong {name} {traceback.format_exc()!r}")


for line in sys.stdin:
    threading.Thread(target=run, args=(line.strip(),)).start()
os._exit(0)
