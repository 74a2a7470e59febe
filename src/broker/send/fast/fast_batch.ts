// SPDX-License-Identifier: Apache-2.0
/**
 * The fast path of SEND_BATCH_MESSAGE (320), for batches of plain messages. The whole batch is validated before
 * anything is appended. See also `fast_send.ts`.
 */
import { BatchScan } from "../../../protocol/batch_scan.ts";
import type { Fields } from "../../../protocol/header.ts";
import { PropertyScan } from "../../../protocol/message/property_scan.ts";
import { RequestCode } from "../../../protocol/request_code.ts";
import type { ByteWriter } from "../../../remoting/byte_writer.ts";
import { type FastPath, type FastRequest, scanHeader } from "../../../remoting/fast_path.ts";
import type { Appended } from "../../../store/types.ts";
import type { AnswerTemplate } from "./answer_template.ts";
import { SendField } from "./fast_header.ts";
import { type FastPuts, PendingPut } from "./fast_put.ts";

export class FastBatches implements FastPath {
  readonly requestCode = RequestCode.SEND_BATCH_MESSAGE;
  readonly #puts: FastPuts;
  readonly #outer = new PropertyScan(0);
  readonly #parts = new BatchScan();

  constructor(puts: FastPuts) {
    this.#puts = puts;
  }

  serve(request: FastRequest): boolean {
    const puts = this.#puts;
    const { headerEnd, bodyEnd } = request;
    const answer = puts.answer();
    const header = scanHeader(request);
    if (answer === undefined || header === undefined || !puts.header.read(header, puts.message)) return false;
    const outer = this.#outer;
    const { PROPERTIES } = SendField;
    if (!outer.readJson(header.bytes, header.start(PROPERTIES), header.end(PROPERTIES))) return false;
    if (bodyEnd - headerEnd > puts.options.settings().maxMessageBytes) return false;
    const parts = this.#parts;
    if (!parts.read(request.bytes, headerEnd, bodyEnd)) return false;
    puts.message.bornHost = request.peer.remote;
    let appended: Appended[];
    try {
      appended = puts.options.store.appendEncodedBatch(puts.message, parts);
    } catch {
      return false;
    }
    const { endOffset } = appended[appended.length - 1];
    const [{ physicalOffset }] = appended;
    puts.options.statistics.onStoredIn(puts.message.knownTopic, parts.count, endOffset - physicalOffset);
    const put = new PendingBatch(puts, answer, request, header.opaque, appended);
    puts.wait(put, outer.mayWait);
    return true;
  }
}

class PendingBatch extends PendingPut {
  readonly #appended: readonly Appended[];

  constructor(
    puts: FastPuts,
    answer: AnswerTemplate,
    request: FastRequest,
    opaque: number,
    appended: readonly Appended[],
  ) {
    super(puts, answer, request, opaque, appended[appended.length - 1].endOffset);
    this.#appended = appended;
  }

  protected override write(writer: ByteWriter): void {
    this.answer.writeBatch(writer, this.opaque, this.#appended, this.queueId);
  }

  protected override fields(): Fields {
    const offsets = this.#appended.map(({ physicalOffset }) => physicalOffset);
    return this.answer.fields(offsets, this.queueId, this.#appended[0].queueOffset);
  }
}
