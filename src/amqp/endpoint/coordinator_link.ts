// SPDX-License-Identifier: Apache-2.0
/** The link on which a transacted session begins and ends its transactions. [AMQP 4.2, 4.3] */
import { Buffer } from "node:buffer";
import { decodeSections } from "../message/sections.ts";
import { AmqpError, asAmqpError, Condition, malformed } from "../wire/errors.ts";
import { ACCEPTED, declared, rejected, transactionIdOf } from "../wire/states.ts";
import { coordinator } from "../wire/terminus.ts";
import { Code, codeOf, decoding, isTrue, itemsOf, Reader, type Typed } from "../wire/values.ts";
import { InDoubtError } from "./commit.ts";
import { bytesOf, type Delivery, ReceivingLink } from "./receiving_link.ts";

export class CoordinatorLink extends ReceivingLink {
  #hasHadCommand = false;

  /**
   * When Qpid JMS restores a session after a failover, it waits for its first declare even if the connection closes,
   * and then never connects again. Only a detach ends that wait. A later detach could hide that a commit is in doubt.
   */
  override interrupt(error: AmqpError): void {
    if (!this.#hasHadCommand) this.fail(error);
  }

  protected async open(): Promise<Typed> {
    return coordinator();
  }

  /** Rolls back the open transactions, after a commit that has already arrived. */
  protected override async release(isOrderly = true): Promise<void> {
    super.release();
    const { intake, transactions } = this.session.connection;
    await intake.inOrder(undefined, async () => ({ stored: transactions.abandon(this, !isOrderly) }));
  }

  protected onDelivery(delivery: Delivery): void {
    const { connection, rollbackWatch } = this.session;
    const { transactions } = connection;
    this.#hasHadCommand = true;
    // A command is not part of a transaction, whatever its state says.
    if (delivery.transactionId) transactions.withdraw(delivery.transactionId, delivery);
    let outcome = ACCEPTED;
    const concluded = connection.intake.inOrder(delivery, async () => {
      const command = commandOf(delivery);
      const [first, second] = itemsOf(command);
      const code = codeOf(command.descriptor);
      if (code === Code["amqp:discharge:list"]) {
        const isCommit = !isTrue(second);
        if (isCommit) rollbackWatch.onCommit();
        return { stored: transactions.discharge(transactionIdOf(first), isCommit) };
      }
      if (code !== Code["amqp:declare:list"]) {
        throw malformed("a coordinator takes only declare and discharge");
      }
      if ((first?.value ?? null) !== null) {
        throw new AmqpError(Condition.NOT_IMPLEMENTED, "distributed transactions are not supported");
      }
      rollbackWatch.onDeclare();
      const onEnd = await connection.quotas.take("openTransactions", 1);
      outcome = declared(Buffer.from(transactions.declare(this, onEnd), "hex"));
      return {};
    }).then(() => this.conclude(delivery, outcome), (error) => {
      // Clients report every rejected commit as rolled back, so only a lost connection can say "unknown".
      if (error instanceof InDoubtError) connection.fail(error);
      else this.conclude(delivery, rejected(asAmqpError(error)));
    });
    this.session.track(concluded);
  }
}

/** The described value inside the message's value section. */
function commandOf(delivery: Delivery): Typed {
  const { body } = decodeSections(bytesOf(delivery));
  return decoding("the transaction command", () => {
    const reader = new Reader(body);
    reader.position++;
    reader.read();
    return reader.read();
  });
}
