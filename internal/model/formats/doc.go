// Package formats has no code. It lists all that raftlock stores and sends. Formats only change by adding
// fields, so every release can read everything that earlier releases have stored. Paths are relative to the
// root of the repository.
//
// # Log and disk
//
// In the formats below, each value has exactly one encoding, and readers reject unknown fields. Adding a field
// therefore requires a new version.
//
// A data directory contains member.json, etcd's write-ahead log in wal/, the two newest snapshots in
// snapshots/, and with automatic membership, instance/state.json.
//
//   - Directory, log records. Specification: walstore (internal/adapter/walstore/doc.go). Test fixture:
//     internal/adapter/walstore/testdata/v1.
//   - Entries, commands. Specification: internal/model/command/codec.go. Test fixture:
//     internal/model/command/testdata/entries.hex.
//   - Member changes. Specification: internal/model/membership/change.go. Test fixture:
//     internal/model/membership/testdata/changes.hex.
//   - Snapshots. Specification: internal/model/snapshot/file.go, internal/model/snapshot/header.go. Test
//     fixture: testdata/snapshot.hex.
//   - Messages between members. Specification: internal/model/frame/frame.go. Test fixture:
//     internal/model/frame/testdata/frames.txt.
//
// # Versions
//
//  1. Locks and queues.
//  2. The rules marked [2] in the lock table (internal/model/locktable/doc.go), and demoting a voter.
//  3. Shares, quotas, and the recovery pause.
//  4. Askers (internal/model/locktable/doc.go), which keep one client from withdrawing the grant of another.
//  5. Grants in doubt (internal/model/locktable/doc.go). Only snapshots differ from format 4.
//
// A member reads all of them. The leader writes only the newest, which every build of its protocol reads.
// A member that encounters a format it does not know stops with ErrUnknownFormat, so writing a new format
// restricts [rollback]. A release with a new format must either raise the protocol number, or write that
// format only after all members have announced it in their hellos.
//
// # Join, jobs, secrets and leases
//
// Fixtures in each package's `testdata` directory pin the following formats, unless the item names another test
// or file.
//
//   - instance/state.json (internal/join/instance/state.go). Version marker: in its wrapper, beside a checksum.
//     Compatible changes: Optional keys can be added. An unknown version causes ErrUnknownFormat. It is 2 while
//     the instance is a member with an arbiter, and 1 otherwise. See
//     internal/adapter/walstore/testdata/state-version2.json.
//   - a default data directory (internal/adapter/walstore/scratch.go). Version marker: the prefix v2- of its
//     name, and the 2 in its file `mark`. Compatible changes: Optional files can be added, as `device` was.
//     A directory with an unknown or missing
//     `mark` is discarded, and a takeover replaces it. See TestMarkKeepsItsFormat, and the check of older data
//     (tools/compat/arbiter_linux_test.go).
//   - its mirror in /dev/shm (internal/adapter/walstore/mirrorformat.go). Version marker: the same `mark`, and
//     the key `format` in its first frame, 2. Compatible changes: Optional keys can be added to that frame. Any
//     other version is discarded. See internal/adapter/walstore/testdata/mirror-version2.
//   - the arbiter's record (internal/join/mandate/record.go). Version marker: the key `raftlock_arbiter`, 1 or
//     2. Compatible changes: Each writer drops the keys that it does not know, so a key that must stay needs a
//     new version. An instance neither renews nor takes over an unknown version. See
//     internal/join/mandate/testdata/record-version1.json.
//   - a late mark (internal/join/mandate/latemark.go), the file `closed-*` beside the default data directories.
//     Version marker: the key `raftlock_late_mark`, 1. Compatible changes: Optional keys can be added. Any other
//     version is discarded, and a takeover replaces it. See internal/join/mandate/testdata/latemark-version1.json.
//   - the only voter's stop (internal/consensus/loop/stop.go): the file raftlock-stop.json in a fixed member's data
//     directory, or the key `stop` in instance/state.json. Version marker: the key `raftlock_stop`, 1. Compatible
//     changes: Optional keys can be added. Any other version is ignored, and so is a stop that is not the end of the
//     log. Locks then last longer. See internal/consensus/loop/testdata/stop-version1.json.
//   - a life (internal/adapter/walstore/life_linux.go), the file `life-*` beside them or in /dev/shm. Version marker:
//     its first word, 1. Any other text is discarded, and a TTL replaces it. See TestUnlockedFileMustMatchInEachField.
//   - an instance's greeting to the command (internal/adapter/localsocket/greeting.go), at its socket
//     `local-*.sock`. Version marker: the key `raftlock_local`, 1. Compatible changes: Optional keys can be
//     added. The command reports an unknown version. After it, the gRPC stream raftlock.Local1/Operate can
//     carry the messages of a peer port. See internal/adapter/localsocket/testdata/greeting-version1.json.
//   - the call stream (pb/stream.proto). Version marker: the field `version`, 3. Compatible changes: A new item
//     type needs a new version. A client sends an early release only to a member of version 3. See
//     internal/call/callstream/codec_test.go.
//   - bootstrap promise (internal/join/bootstrap/decide.go). Version marker: none. Compatible changes: It
//     cannot change. It is the hexadecimal SHA-256 of the sorted instance ids, written as `[7 10 12]`.
//   - job record (internal/jobrecord/record.go). Version marker: none. Compatible changes: Optional metadata
//     keys can be added. The name NAME:job:RANDOM:done, the three states and the order of records cannot
//     change.
//   - job controls (internal/jobrecord/control.go): NAME:job-KIND-RANDOM:done. Version marker: the key
//     `version`, 1. Compatible changes: Optional keys can be added, and readers ignore unknown kinds. An
//     unknown version stops the job with an error.
//   - A record's `skips` (internal/jobrecord/skips.go), `rival` (internal/jobrecord/rival.go) and `doubled`.
//     Version marker: the name of each key. Compatible changes: Another encoding or meaning needs a new key.
//     Readers take a text that they cannot decode for absent. See
//     internal/jobrecord/testdata/skips-version1.json.
//   - A started record's `limited` (internal/jobrecord/record.go). Version marker: the name of the key. Compatible
//     changes: Only its presence counts. A leader that ignores it answers before the arbiter has the start. See
//     internal/jobrecord/testdata/limited-version1.json.
//   - A pause's `skipped` (internal/jobrecord/control.go). Version marker: that of the control. Compatible
//     changes: Instances copy it into the record's `changed`. It is in the same fixture.
//   - job history (internal/jobrecord/history.go): the keys h0 to h9. Version marker: none. Compatible changes:
//     New result values can be added. New fields need new keys. A record already uses up to 31 of its 32 keys.
//   - locks of a group (internal/grouprecord/record.go): NAME:group:instance:RANDOM, NAME:group:item:ITEM.
//     Version marker: the key `raftlock_group`, 1. Compatible changes: Optional keys that begin with
//     `raftlock_` can be added. Changing the default placement requires a different hash in `raftlock_list`.
//     See internal/grouprecord/testdata/version1.json, TestPlacementOfVersion1.
//   - An instance's `raftlock_health`, `raftlock_failing`, `raftlock_sticky` and `raftlock_capacity`. Version
//     marker: the suffix +2 in `raftlock_list`, while the instance is sticky or has given up failing work.
//     Compatible changes: A build that does not know a suffix sees a different item list, so it takes that
//     instance's items if those stay unowned. New placement rules need a new suffix, unless builds disagree for
//     only a second or two, as with the bound of twice the share. An announcement can use all 32 keys. Values
//     of `raftlock_health` can be added, because only `unhealthy` affects placement. See
//     internal/grouprecord/testdata/announcement2.json.
//   - secret's text (internal/base/secret/secret.go). Version marker: the prefix raftlock1_. Compatible
//     changes: A different length, checksum or derivation of the CA needs a new prefix.
//   - certificates of a secret (internal/base/secret/certificates.go). Version marker: that of the secret.
//     Compatible changes: Hosts and non-critical extensions can be added. An instance's certificate must keep
//     the name instance.raftlock, and an HMAC of its public key as key id.
//   - HTTP lease (internal/serve/httpapi/lease.go). Version marker: its first line, 1. Compatible changes: A
//     new field needs a new version. Older instances answer that with 400, so only a new feature may use it.
//   - notes of an HTTP grant (internal/serve/httpapi/notes.go). Version marker: the names of its metadata keys.
//     Compatible changes: A grant may lack them. With `raftlock_caller`, a share must have `raftlock_permits`.
//     Changing their meaning requires new keys. See TestNotesKeepTheirFormat.
//   - tables of fence.DB (fence/dialect.go). Version marker: the column names, which are those of version 1.
//     Compatible changes: Columns with a default can be added. A new meaning needs a new column. `due` is in
//     nanoseconds since 1970, and rows with a negative one are only locks. MySQL's row locks and PostgreSQL's
//     advisory locks cannot change: TestLocksOfVersion1 pins them. A row whose name begins with
//     raftlock:service: has the service of another name (fence/service.go). See
//     fence/testdata/tables-version1.
//   - diagnostics between members (internal/serve/monitor/message.go). Version marker: `version` in the hello's
//     `diagnostics`. Compatible changes: It carries messages of diagnostics.proto, which can gain fields. See
//     TestMessageOfVersion1.
//   - a busy member's scheduling delay (internal/consensus/replica/slowness.go), in RejectHint of
//     MsgHeartbeatResp, and of a granted vote or pre-vote. Version marker: LogTerm, 1. Compatible changes:
//     Another unit than milliseconds needs a new version. Readers ignore unknown versions, and take a member
//     that sends none for idle. See TestDelayOfVersion1.
//   - a follower that needs no urgent commit notice (internal/consensus/replica/notices.go), in RejectHint of a
//     MsgAppResp that accepts. Version marker: the value, 1. Compatible changes: Any other value asks for
//     urgent notices. See TestNoHurryOfVersion1.
//   - addresses of the voters (pb/discovery.proto). Version marker: the header `raftlock-discovery: 1`.
//     Compatible changes: Fields can be added, as in the other .proto files. A client requests the addresses
//     only after it has seen that header. See TestDiscoveryKeepsTheContract.
//   - a default TTL (internal/call/callctx/ttl.go). Version marker: the header `raftlock-fit-ttl: 1` on an Acquire.
//     Compatible changes: A server may ignore it, because a client takes the end of its grant from the answer.
//   - calls in a tunnel (internal/join/tunnel). Version marker: none. Compatible changes: These are gRPC calls,
//     so fields can be added to their messages. The header raftlock-proxy keeps its four values.
//     raftlock-proxy-view-bin has a version in its JSON. Relying on a new header needs a new protocol number.
//     See pb/testdata/wire.txt, TestHeadersOfVersion1, `make upgrade`.
//
// Members and instances compare one protocol number (internal/model/frame/protocol.go), and refuse a peer with
// another. Raise it when a release changes what they send in a way that the last one would misread. The upgrade
// then needs all instances to stop.
//
// An optional key follows three rules:
//
//   - If the key is absent, the behavior is that of the older release.
//   - An older reader ignores it, so safety must not depend on that reader.
//   - An older writer drops it when it rewrites the state or a job's record.
//
// `make compat-record` writes the fixtures with the code of the release. The tests named TestReleased… fail if
// a key is renamed, retyped or dropped, and allow new keys. `make compat` opens stored data of each format and
// release (tools/compat/doc.go). `make upgrade` runs two builds with the same protocol in one cluster.
//
// # The arbiter's record
//
// Format 2 adds work.packed, which is the copy of finished work, compressed with DEFLATE. See
// internal/join/mandate/testdata/record-version2.json. The leader writes it if the copy exceeds 4 KiB.
//
// Version 3 adds only optional keys, so its envelope still says 1 or 2. See
// internal/join/mandate/testdata/record-version3.json. Version 4 replaces its clocks (`time_ms`, `wall_ms` and
// `noticed`), which are ignored, with `count`. See internal/join/mandate/testdata/record-version4.json.
//
// A SQL store keeps finished work in rows. Each has its own version, `raftlock_work` 1, the record's `id`, the
// log entry as of which it was written, and MACs. See internal/join/workcopy/testdata/row-version1.json. The
// first row is named raftlock:work:NAME, and version 3 has only that one. Version 4 adds
// raftlock:work+NAME:0000001 and so on. NAME is the record's name, or its SHA-256 in hexadecimal if the result
// would exceed 256 bytes. A takeover reads the record's own copy, if it has one, and all rows that are newer
// than that.
//
// In PostgreSQL, the version of a closing write ends with @ and a stamp (arbiter/proof.go). Any other text is opaque.
//
// The record and the rows escape all characters beyond ASCII, so that no encoding of a database refuses them.
// See internal/join/workcopy/testdata/row-version1-ascii.json. Readers also accept plain UTF-8.
//
// These keys are optional, also in format 1:
//
//   - `by_name`, in the record's `current`, `longest` and `closed`: The long TTLs of single locks, with its own
//     `version`, 1. The key beside it has the longest of all, so a writer that drops `by_name` leaves one safe
//     bound.
//   - closed.grants, in the record: The grants that were held at the stop, with its own `version`, 1. `packed` is a
//     snapshot with only those, compressed with DEFLATE, and `pause_ns` the rest of a recovery pause. If `sha256`
//     replaces `packed`, the parts are in rows, each under the key `grants` with that digest and its `number`. The
//     mark's own pause covers them all, so a reader that ignores or drops this key waits for them. See
//     internal/join/mandate/testdata/grants-version1.json, and grants-version1-rows.json beside it.
//   - closed.stop, in the record: When the voter stopped, with its own `version`, 1. `at` is a reading of its boot
//     clock. `watch_ns` and `repeated` say for how long a start on another boot watches the record. A reader that
//     ignores or drops this key keeps the locks for longer. See internal/join/mandate/testdata/stop-version1.json.
//   - `stamp`, in the record: The `primary` that answered the read before this write, and the writer's `host`.
//     It has its own `version`, 1.
//   - `count`, in the record: For how long waiting instances have seen this write without a renewal
//     (`silence_ns`), and on which `primary`. It has its own `version`, 1. Raising it changes no other key, and
//     each other write drops it.
//   - `roll_call`, in the record: The `members` that wait, each with its random `process` and its `address`, in the
//     order of their writes. It has its own `version`, 1. Adding one changes no other key, and each other write
//     drops it. See internal/join/mandate/testdata/rollcall-version1.json.
//   - `commit`, in the record: The last entry that the leader has applied. A member whose log lacks it gets no
//     mandate without a leader.
//   - work.apart, in the record: The work is in rows. It has the leader's `term` and the cluster's time
//     (`now_ns`). A takeover shortens a row's TTLs by the time since its `at_ns`.
//   - `complete`, in a row: The `term` and `index` of an entry as of which the rows had all records. A takeover
//     with an older log removes the records that the rows lack. See
//     internal/join/workcopy/testdata/row-version1-complete.json.
//   - work.other_macs, in the record: A takeover may have changed the secret, so the rows count without their
//     MACs until the leader has written them again.
//   - `floor`, in the record: The leader lifts its tokens above this, after it has replaced another record.
//   - began.has_grants, in the record: The takeover has restored the grants of the closed mark.
//   - began.reserved, in the record: How many locks have had to wait longer than the pause.
//   - `pair` with `b` as 0, in the record: The first voter may go on alone while the second catches up.
//   - `admission`, in the record: How instances share a generated secret. It has its own `version`, 1, the
//     secret's `fingerprint`, and `applications`: each a newcomer's `key`, and the secret `sealed` for
//     it with HPKE. Adding an application changes no other key. See
//     internal/join/mandate/testdata/admission-version1.json. The key is of X25519, or of P-256 if the
//     newcomer runs in strict FIPS mode, or if `needs_p256` says that the last writer does. A writer drops an
//     application whose key it cannot use.
//   - `secret`, in instance/state.json: The generated secret. Version 3 had it in the record's envelope, where
//     it now only verifies that version's MACs, until a takeover drops it.
//   - `writer_also_at`, in the record: The only voter's address on a second network.
//   - `closed_as`, in state.json: The `generation`, `sequence` and `nonce` of the closing write of this log's voter.
//     A default directory has it only with `discard`, so no build resumes that seat.
//   - `former_generation`, in state.json: The generation of a log that a removed member still keeps. A reader that
//     drops it takes that log for a backup. See internal/join/instance/testdata/former-generation.json.
//   - `arbiter_location`, in state.json: The store's location when the seat last got its generation. A member answers
//     a roll call only there. See internal/join/instance/testdata/arbiter-location.json.
//   - `confirmed`, in state.json: The newest generation that the instance knows to be of its own environment,
//     and not of a copy.
//
// # Texts that other builds parse
//
// These English texts are part of the protocol, and cannot change. TestParsedTextsNeverChange pins them, unless
// the item names another test. To improve one, reword it where it is displayed.
//
//   - `the leader did not propose the call in time` is sent in the reply to a forwarded call. The reader uses
//     it to recognize a stalled leader (internal/serve/nodebackend/proposal.go).
//   - `for field 'NAME': ` is sent in the message of a validation error. The reader uses it to extract the
//     reason (internal/call/failure/error.go).
//   - The text of a code's error, such as `service unavailable`, and that of ErrOutcomeUnknown, are sent at the
//     start and the end of an error's message. The reader extracts the reason between them.
//   - (hidden) is sent in the owner of a lock that the caller may not look at. The reader uses it to assume
//     that a mutex may keep the lock (mutex/request.go). See TestAnswersHideOtherIdentities.
//   - mutex-keep- is sent in the owner of a lock that a mutex keeps. The reader uses it to recognize such a
//     lock.
//
// The other texts of Step.Why appear in audit records, so they do not change either. Other sentences inside
// JSON and audit records, such as `problem` and `error`, are for people and may be reworded.
//
// [rollback]: https://github.com/raftlock/raftlock/blob/main/docs/guides/operations.md#rollback
package formats
