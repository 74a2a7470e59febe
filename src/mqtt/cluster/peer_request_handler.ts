// SPDX-License-Identifier: Apache-2.0
/** Takes the questions of other masters. Every master has one, so all else loads with the first question. */
import type { Operations } from "../../broker/operations.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Response } from "../../remoting/command.ts";
import type { Request } from "../../remoting/request.ts";
import type { MqttHost, PeerAnswers } from "./answers.ts";
import type { UncopiedLog } from "./uncopied_log.ts";

export class PeerRequestHandler {
  /** Set if this master has an MQTT port. */
  host: MqttHost | undefined;
  readonly #broker: Operations;
  readonly #run: { readonly startMs: number; readonly startOffset: number };
  readonly #uncopied: UncopiedLog | undefined;
  #answers: Promise<PeerAnswers> | undefined;

  constructor(broker: Operations, uncopied?: UncopiedLog) {
    this.#broker = broker;
    this.#uncopied = uncopied;
    this.#run = { startMs: broker.clock.nowMs(), startOffset: broker.store.maxPhysicalOffset };
  }

  open(): void {
    this.#broker.mqttMaster.answer = (request) => this.#answer(request);
    this.#broker.mqttMaster.firstNeededOffsets = async () => (await this.#answers)?.firstNeededOffsets();
  }

  async close(): Promise<void> {
    delete this.#broker.mqttMaster.answer;
    delete this.#broker.mqttMaster.firstNeededOffsets;
    await (await this.#answers)?.close();
  }

  async #answer(request: Request): Promise<Response> {
    if (!this.#broker.settings().mqttCluster) {
      return { code: ResponseCode.REQUEST_CODE_NOT_SUPPORTED, remark: "it has mqttClusterEnable=false" };
    }
    this.#answers ??= import("./answers.ts").then(({ PeerAnswers }) =>
      new PeerAnswers(this.#broker, this.#run, this.host, this.#uncopied)
    );
    return await (await this.#answers).answer(request);
  }
}
