// SPDX-License-Identifier: Apache-2.0
/** What a member decides for one opening of its broker, and the part of the set that lives as long as that. */
import { join } from "node:path";
import type { Clock } from "../../../base/loop/clock.ts";
import type { ControllerApi } from "../../../requests/controller_api.ts";
import type { BrokerSettings } from "../../../config/broker_settings.ts";
import type { SetState } from "../../../protocol/bodies/sync_state.ts";
import { OwnFiles, ownPath } from "../../../store/files/own_files.ts";
import type { MasterStream, Network } from "../log_shipping/mod.ts";
import { CLOSED_STREAM } from "../log_shipping/controlled/master_stream.ts";
import { planSetAside } from "../../../store/checkpoint/set_aside.ts";
import type { Files } from "../../../store/files/files.ts";
import type { MessageStore } from "../../../store/message_store.ts";
import type { LogCut } from "../../../store/recovery/log_cut.ts";
import { JsonFile } from "../../state/json_file.ts";
import { EpochFile } from "./epoch_file.ts";
import { LogFollower, type PeerClient } from "./log_follower.ts";
import { InSyncSet } from "./in_sync_set.ts";
import { MemberNote } from "./member_note.ts";

/** What stays the same when a member opens its broker again. */
export interface MemberContext {
  readonly settings: BrokerSettings;
  readonly clock: Clock;
  readonly files: Files;
  readonly bootId: string | undefined;
  readonly newClient: () => PeerClient;
  /** Whether slaves copy the master's topics, groups and users before they confirm them. */
  readonly copiesTables: boolean;
}

export interface MemberRoleOptions extends MemberContext {
  /** Undefined until the controller has given one. */
  readonly id: number | undefined;
  /** The election that made this broker master; undefined for a slave. */
  readonly election: SetState | undefined;
  readonly api: Pick<ControllerApi, "alterSyncStateSet">;
  readonly reachesController: () => boolean;
  readonly awaitsHandover: (isIsolated: boolean) => boolean;
  /** The connection to the master has begun or ended. */
  readonly onFollowingChange: () => void;
  readonly onDiverged: (cut: LogCut) => void;
  /** The next opening sets the log aside. */
  readonly onExpired: () => void;
  /** A log that may have lost its end is complete again. */
  readonly onElectable: () => void;
}

export class MemberRole {
  readonly id: number | undefined;
  /** Undefined for a slave. */
  readonly masterEpoch: number | undefined;
  readonly store: MessageStore;
  readonly epochs: EpochFile;
  readonly note: MemberNote;
  /** Master only. */
  readonly inSync: InSyncSet | undefined;
  /** Slave only, once it has an id. */
  readonly following: LogFollower | undefined;

  /** Call once the store is recovered, before anything appends to it. @throws ConfigFileError, I/O errors */
  constructor(options: MemberRoleOptions, store: MessageStore, network: Network | undefined) {
    const { settings, files, clock, bootId, id, election } = options;
    this.id = id;
    this.masterEpoch = election?.masterEpoch;
    this.store = store;
    const epochs = new EpochFile(files, epochPath(settings), store);
    this.epochs = epochs;
    this.note = new MemberNote(
      new JsonFile(files, clock, ownPath(settings.storeDirectory, OwnFiles.member)),
      {
        bootId,
        hadUnflushed: settings.flushMode === "ASYNC" && !store.directory.wasLeftCleanly,
        hasLostEnd: store.hasLostEnd,
        lacksEpochs: id !== undefined && epochs.entries.length === 0,
      },
    );
    if (election !== undefined) {
      this.inSync = this.#beginAsMaster(options, election);
      return;
    }
    store.becomeCopy();
    if (id === undefined) return;
    this.following = new LogFollower({
      clock,
      settings,
      newClient: options.newClient,
      store,
      epochs,
      network,
      hello: { memberId: id, isLearner: settings.isLearner, copiesTables: options.copiesTables },
      onChange: options.onFollowingChange,
      onDiverged: (cut) => {
        store.cutOnClose(cut);
        options.onDiverged(cut);
      },
      onExpired: (log) => {
        // Without epochs, the next opening knows that this member has lost its log.
        epochs.replace([]);
        planSetAside({ ...settings, files }, log);
        options.onExpired();
      },
      onCaughtUp: () => {
        if (!this.note.mayLackEnd) return;
        this.note.clearDoubt();
        options.onElectable();
      },
    });
  }

  get stream(): MasterStream {
    return this.inSync?.stream ?? CLOSED_STREAM;
  }

  /**
   * Recovery puts the whole log into the queues. A slave's consumers must wait until its master has confirmed
   * that much: the offsets of a part that is cut are given to other messages.
   */
  get showsUnconfirmed(): boolean {
    const { dispatchedOffset, confirmedOffset, minPhysicalOffset } = this.store;
    return dispatchedOffset > Math.max(confirmedOffset, minPhysicalOffset);
  }

  /** Saves what later elections need to know of `state`. */
  remember({ syncStateSet, memberIds = this.note.memberIds }: SetState): void {
    const { note, inSync, following, id } = this;
    try {
      note.noteMembers([...memberIds, ...syncStateSet, ...inSync?.known.electable ?? []]);
      if (following?.hasCaughtUp && syncStateSet.includes(id!)) note.noteInSync();
    } catch {
      // A full disk must not keep the member from its role. The next call tries again.
    }
  }

  /** From now on this broker neither acknowledges nor reports anything. */
  leave(reason: string): void {
    this.inSync?.end(reason);
    this.following?.close();
  }

  /** Call when no consumer is served any more. */
  close(): void {
    this.leave("this broker is stopping");
    this.store.dispatchUnconfirmed();
    try {
      // A file may have been deleted since the last look at the disk.
      const { lacksUntilMs } = this.store.diskHealth();
      if (lacksUntilMs > this.note.lacksUntilMs) this.note.noteEarlyDeletion(lacksUntilMs);
    } catch {
      // A failing disk must not keep the member from stopping.
    }
  }

  #beginAsMaster(options: MemberRoleOptions, elected: SetState): InSyncSet {
    const { settings, api } = options;
    const { store, epochs } = this;
    const { masterEpoch: epoch } = elected;
    const ownId = options.id!;
    this.note.beginAsMaster(epoch);
    epochs.begin(epoch, store);
    const master = { brokerName: settings.brokerName, masterBrokerId: ownId, masterEpoch: epoch };
    return new InSyncSet({
      clock: options.clock,
      settings,
      store,
      ownId,
      epoch,
      elected,
      epochs: epochs.entries,
      alter: (wanted, fence, confirmedOffset) => {
        this.note.noteMembers([...this.note.memberIds, ...wanted.syncStateSet]);
        const request = { ...master, fence: fence || undefined, ...wanted.eligible && { confirmedOffset } };
        return api.alterSyncStateSet(request, wanted);
      },
      awaitsHandover: options.awaitsHandover,
      mayAdd: options.reachesController,
    });
  }
}

function epochPath({ epochFilePath, storeDirectory }: BrokerSettings): string {
  return epochFilePath ?? join(storeDirectory, "epochFileCheckpoint");
}
