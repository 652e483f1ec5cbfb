// Package contract has no code. It states the exact rules of each call, and names the tests that check each
// rule. You need it if you call Acquire, Renew and Release yourself, or write a gRPC client. It extends
// [the guarantees].
//
// Names in capitals are the error codes of the protocol, and fn is the function that you pass. Tests marked
// ● run with every kind of client: embedded and remote, at the leader and at a follower, and in each role with
// automatic membership.
//
// # Taking and releasing a lock
//
// A requester is the pair (ClientID, RequestID). A plain call has no RequestID.
//
//   - Different requesters exclude each other. If the holder repeats its Acquire, it gets the same grant and
//     token. Tests: ● TestAcquireAnswers, TestRepeatedCommandsConverge.
//   - After WaitTimeout, the waiter leaves the queue. If a retry of a call is refused, its later retries get
//     the same refusal. Tests: ● TestWaitTimeout, TestTryWhoseAnswersAreLost.
//   - Release and Renew need the holder's ClientID and Version. Release grants the lock to the next waiter.
//     Renew never shortens a grant, and never revives an expired one. Tests: ● TestReleaseAnswers,
//     ● TestRenewAnswers.
//   - A release that is repeated after an unknown outcome succeeds even if the grant has already ended. Tests:
//     TestReleaseThatLostItsLeader.
//   - The holder keeps the lock until ExpiresAt, minus [a margin for clock drift]. In steady state, a grant
//     expires at most 20 ms late. Tests: ● TestEndOfAGrantThatWaited, TestGrantEndsOnTime.
//
// # A caller cancels
//
//   - A call whose context has already ended does nothing. Tests: ● TestCallWithAContextThatHasEnded.
//   - A cancelled call with a RequestID is withdrawn: its wait or grant ends. Later attempts get NOT_WAITING.
//     Tests: TestCancelledCallLeavesNothingBehind, ● TestLateAttemptOfACancelledCallIsRefused.
//   - A withdrawal does not end a grant that another call with that RequestID has returned, or that another
//     client has asked for. If a fault has [moved a raw Acquire] away from a member's node, the node counts as
//     another client. Tests: ● TestTwoCallsWithOneRequestID, ● TestOneRequestIDThroughTwoClients.
//   - A plain call's wait ends with its context, unless another call shares it. Tests: ● TestEndOfAPlainCall.
//   - A grant that is never delivered to a caller expires after 2 s. After a retry, fault, overload or leader
//     change, it may last for its whole TTL. Tests: TestGrantOfACallerWhoHasGone,
//     TestGrantThatAnotherCallKnowsOf.
//
// # A waiter is disconnected
//
//   - A waiter keeps its queue position for 2 s after a lost connection, and 10 s after a leader change. To
//     reclaim the position, the same requester calls Acquire again, at any member. Tests:
//     TestLostConnectionKeepsThePlaceForAWhile.
//   - If a waiter's turn comes while it is disconnected, the lock is reserved for it until 2 s after the
//     disconnect. So all waiters of a crashed process block a lock for 2 s in total. Tests:
//     TestGrantWithinTheWindowIsRestoredByAClaim, TestVanishedCallersHoldUpNobody.
//   - A waiter that reconnects after its turn has passed, for example because of an overload, has lost its
//     position. Hold then queues again. Tests: TestWaiterWhoseTurnPassed.
//   - EnqueueWaiter joins a queue without keeping a call open, so a disconnect does not affect it. CancelWait
//     ends the wait. Tests: TestEnqueuedWaitsAreNotDetached, ● TestCancelWaitAnswers.
//
// # Reads
//
//   - An expired lock shows as free. The newest 100 000 free locks stay listed for at least a minute. Tests:
//     TestReadOfOverdueLock, ● TestFreedLocksAreListedForAMinute.
//   - A page of GetLocks ends at Limit, 1 000 locks or 3 MiB. The number of concurrent listings is limited.
//     Tests: ● TestGetLocksPages, TestListingsAreBounded.
//
// # Errors
//
//   - A leader change delays calls, but does not fail them, and grants keep their tokens. After 5 s without a
//     leader, a member answers NO_LEADER. Tests: ● TestCallOverALossOfLeadership, TestNoLeaderForLong.
//   - A full table, or a member with too many pending calls, answers RATE_LIMITED. Too many acquires never
//     block renewals and releases. Tests: ● TestTableLimits, TestOverloadSparesHolders.
//   - In an [overload], new acquires wait for a slot under the concurrency limit before they are sent. An
//     acquire that times out there has no effect on the cluster. A member answers TIMEOUT shortly before a
//     remote caller's deadline. Tests: ● TestBurstWaitsInItsOwnProcess,
//     TestLeaderShedsTheCallsOfManySmallClients.
//   - A call that is queued behind a holder does not count against the concurrency limit. Neither does a retry
//     with an Attempt above 1. Tests: ● TestWaitsInAQueueTakeNoPlace, ● TestRepeatNeedsNoPlace.
//
// The errors of lock calls have these keys in Details:
//
// LOCK_HELD, and a wait's TIMEOUT: owner_id, version. LOCK_HELD also has retry_after_ms.
//
// NOT_LOCK_OWNER, VERSION_MISMATCH: version. LOCK_NOT_HELD: last_version, or granted_before_recovery for a
// renewal of such a grant.
//
// NOT_WAITING: owner_id, if the waiter got the lock.
//
// WAIT_QUEUE_FULL: depth, limit. A full table: limit.
//
// INVALID_TTL, INVALID_ARGUMENT: field, value, min, max.
//
// UNAVAILABLE: recovery with the remaining time of the recovery pause.
//
// Timeouts, and calls without a result: outcome, which is not_acquired, not_proposed or unknown. A call that
// was shed also has overload.
//
// # Over the network
//
// pb/raftlock.proto defines the protocol. Here, "the client" is the Go client.
//
//   - The server treats a cancelled RPC as a lost connection. To leave the queue at once, send CancelWait with
//     the RequestID. Tests: TestLostCallersKeepTheirPlaces, TestACancelledCallIsWithdrawnOnce.
//   - If a member is silent for 2 s, the client moves its calls to another one, with some exceptions. It moves
//     sooner if another one names a new leader. Waiters keep their queue positions. Tests:
//     TestSilentLeaderCostsOneElection, TestCallsLeaveASilentMember, TestWaitsLeaveASilentMember.
//   - Zero durations mean the default, except in Renew. The size of headers is limited. Tests:
//     TestTimesThatAreNone, TestHeadersAreBounded.
//   - A gRPC client other than package client gets UNAVAILABLE from a member that has lost contact with the
//     quorum, so that it tries another member. Its wait ends with TIMEOUT shortly before its deadline. Tests:
//     TestOtherClientsGoOn, TestOtherClientsAreToldInTime.
//   - Calls on the multiplexed stream (pb/stream.proto) behave like unary calls. If a member does not offer the
//     stream, the client makes unary calls. Tests: TestStreamAnswersAsUnaryCallsDo, TestMemberWithoutTheStream.
//   - If a stream breaks, the client retries its calls. Renewals and releases never wait behind acquires.
//     Tests: TestCallsOfABrokenStreamAreUnknown, TestRenewalsPassAFullWindowOfWaits.
//   - A client that tries held locks in a busy loop is throttled while other clients get work done. Its stream
//     gets 1 000 refusals a second without delay, plus ten for each of its successful calls. Further refusals
//     are delayed by up to 1 s. Tests: TestTriesThatFailAgainAndAgainAreSlowedDown.
//   - A [policy] checks every call, including those on the stream and on your own gRPC server. Tests:
//     TestPermissionsOfEveryMethod, TestGateDecidesEachCallOnAStream.
//   - After a [recovery], the holders that the surviving member knows can release, but not renew. Nobody can
//     acquire until the recovery pause ends. Tests: TestLiveRecoveryRenewsNoLock,
//     TestRecoveredClusterKeepsHoldersAndGrantsNothing, TestMajorityIsDestroyedUnderLoad.
//
// # Hold and Do
//
//   - Holds exclude each other, even if they have the same ClientID. Tests: TestHoldsExcludeEachOther.
//   - A hold ends with ErrLockLost shortly before ExpiresAt, or when a renewal is refused. A lost hold never
//     becomes valid again. Tests: TestLocalEnd, TestRefusalEndsAHoldAtOnce, TestLateRenewalIsReleased.
//   - Do releases the lock only after the work returns. Hold's context bounds only the wait. Tests:
//     TestLockIsKeptUntilTheWorkReturns, TestHoldOutlivesItsContext.
//   - WithWait limits the total time to acquire the lock, even without a leader. It does not limit the work.
//     With And, and in Once, the wait may take 500 ms longer. If the lock was busy, the error names the holder.
//     Tests: TestWaitWithoutALeader, TestTimeoutNamesTheHolder.
//   - A call that has reached the queue keeps waiting through an outage of all members, unless your
//     RetryPolicy gives up sooner than the default. Tests: TestWaitersOutlastAnOutageOfAllMembersInOrder,
//     TestOutageEndsRawLimitedAndUnqueuedCalls.
//   - A call that waits for a lock which its own context already holds logs a warning, and its error says
//     "already holds". Tests: TestNestedLockIsNamed.
//   - The error distinguishes a cancellation, a held lock and an outage, if you [test for them in that order].
//     Tests: TestErrorTellsHowAWaitEnded.
//   - All contexts of Bind end with the hold, including nested ones. Tests: TestNestedBindsEndWithTheHold.
//   - WithMaxHold cancels the work and stops the renewals. Tests: TestMaxHoldFreesTheLocksOfHungWork.
//   - Before a call has reached the queue, an unreachable cluster is an error after the client's retries,
//     unless the call's instance counts down to a takeover. A cancelled wait leaves no waiter and no grant.
//     Tests: TestHoldWithoutACluster, TestCallWaitsWhileItsInstanceCountsDown, TestCancelWhileWaiting.
//
// # Lead
//
//   - One instance at a time runs fn. An election shorter than a quarter of the TTL does not interrupt it.
//     Tests: ● TestLeadersTakeTurns.
//   - When fn returns or panics, Lead releases the lock. The caller gets nil, a permanent error, or the panic. Tests:
//     TestLeadReturnsNilOrAPermanentError, TestLeadWhoseWorkPanics.
//   - After any other error of fn, Lead backs off and queues again. Tests: TestLeadLetsAnotherGoFirstAfterAnError,
//     TestLeadBacksOffAndLogsWhileItsWorkFails.
//   - If the lock is lost, Lead waits for fn to return, discards its result, and queues again. Tests:
//     TestLeadAfterALoss, TestLeadWhoseWorkReturnsAtTheLoss, TestLeadWhoseWorkIgnoresItsContext.
//   - When ctx ends, Lead keeps the lock until fn has returned. Then it returns. Tests:
//     TestLeadEndsWithItsContextWhileItWaits, TestLeadReleasesAfterItsWork.
//   - Any other default TTL is at most its cluster's Limits.DefaultTTL. Tests: TestDefaultTTLsFollowALowerSetting,
//     TestFirstCallOfARemoteClientFollowsALowerDefaultTTL, TestDefaultTTLsDoNotFollowARaisedSetting.
//   - A mutex, and a handle that waits, outlast an outage. Only a policy with less patience than the default ends
//     a wait of a handle or of Hold. Tests: TestCallsThatPromiseToWaitOutlastAnOutage,
//     TestOnlyALessPatientPolicyEndsAWaitInAnOutage.
//   - Without WithTTL, Lead has its cluster's Limits.LeaderTTL. It renews five times per TTL. Tests:
//     TestLeadersTTLFitsItsCluster.
//   - Lead retries an unreachable cluster, with a backoff of up to 5 s. It returns if the client is closed.
//     Tests: TestLeadWithoutACluster, TestLeadWithAClientThatIsClosed, TestClientOfAClosedMember.
//
// # Once
//
//   - Of several calls, one runs fn. If fn fails or its process crashes, the next waiter runs it. Tests:
//     ● TestOnceRunsOnOneInstance, TestOnceResults, TestOnceRunnerDies.
//   - If fn returns nil before its context ends, Once records that as the lock NAME:done. It retries that write
//     if the answer is lost. Tests: TestOnceLosesItsLock, TestOnceUnknownOutcome.
//   - A cancellation gives fn 20 s to finish. A deadline or the end of an outer lock gives it none. Tests:
//     TestOnceDrainsOnlyAtAShutdown, TestLockStaysHeldAroundWorkInAnotherGoroutine.
//   - At least once, not exactly once. If the process crashes before the success is recorded, fn runs again.
//     Tests: TestOnceCrashAfterSuccess.
//   - A success counts for nine tenths of the period, from the start of its call. The period may not exceed the
//     cluster's maximum TTL. Tests: TestOnceRunsAtEachTickOfItsPeriod, TestOnceLongJob, TestOnceSkewedHosts,
//     ● TestOnceLongPeriod.
//   - TTLs stop counting down during downtime, so the record also has an expiry date, in the metadata key
//     once_until. A wrong clock can cause an extra run, or after downtime a missed one. Tests:
//     TestOnceAfterDowntime.
//   - If an outdated record belongs to another identity, Once returns ErrNotLockOwner. Tests:
//     TestOnceWithTheRecordOfAnotherIdentity.
//   - A forced release of the record lets the job run again. Do ignores the record. Tests: TestOnceAgain.
//
// # Scheduled jobs
//
//   - A due time runs on one instance, even with clock skew. All runs of a job hold the same lock. Tests:
//     TestShortRunWithSkewedClocks, TestLongThirtyDaysOfFaults, TestLongInstancesAreKilledInTurn.
//   - A run without a recorded result is repeated with the same due time. A delayed write of an older record
//     does not replace a newer one. Tests: TestCrashAtEachWrite, TestInterruptedRunIsRepeatedAfterTheNextIsDue,
//     TestLateRecordsUndoNothing.
//   - A new job waits for its first due time. Missed times run as WithCatchUp says. Tests:
//     TestNewJobWaitsForItsFirstDueTime, TestCatchUpAfterDowntime, TestCatchUpAfterALongRun,
//     TestJobOutlastsAnOutage.
//   - An error, a panic or WithMaxHold fails a run. It is retried until the next run is due. Tests:
//     TestFailedRunIsRetriedUntilTheNextIsDue, TestPanicIsAFailedRun, TestHungRunDoesNotBlockTheOthers.
//   - At a shutdown, a run has 20 s or the time of WithDrain to finish, and no other starts. A lost lock still
//     ends it. Tests: TestStopLetsARunFinishWithinThirtySeconds, TestDrainLetsTheRunFinishAndStartsNoOther,
//     TestDrainEndsWithItsTimeOrItsLock.
//   - WithMaxAttempts and Permanent end the retries of a due time. Interrupted runs count as attempts, and are
//     retried with backoff. Tests: TestFailingDueTimeIsGivenUp, TestRunThatKillsItsProcessBacksOff.
//   - A manual run has one attempt under the job's lock, and does not change the schedule. Tests:
//     TestManualRunStartsOnceAndMovesNoDueTime, TestManualRunHasOneAttempt.
//   - A job stays paused across deployments, even if its instances get another identity. Delete fails during a
//     run. Tests: TestPauseSurvivesDeploymentsAndResumeCatchesUp, TestDeleteRemovesARetiredJob.
//   - An instance whose clock is ahead of the leader's delays its runs. A job record that is dated in the
//     future is reported. Tests: TestSlowLeaderDelaysEachStartByAtMostFiveMinutes,
//     TestRecordFromTheFutureIsReportedAndDeleteMendsIt.
//   - A job resumes within a minute after the leader's clock is corrected. If a due time has run early, the job
//     reports that, and does not repeat it. Tests: TestJobResumesWhenASlowLeaderIsCorrected,
//     TestJobResumesIfAFastLeaderHasStartedNothingEarly, TestEarlyRunIsReportedWhenAFastLeaderIsCorrected.
//   - Neither daylight saving time nor a changed expression makes a due time run twice. Tests: TestDueTimes,
//     TestChangedExpressionRepeatsNoDueTime.
//   - The job record does not expire while any instance runs, regardless of that instance's identity. Tests:
//     TestLongYearlyJob, TestRecordOfAnotherIdentityIsCopied, TestAbandonedJobCountsAsNew.
//
// # And
//
//   - Hold takes the locks in name order, each once. After a failure, it releases those that it has acquired.
//     Tests: ● TestDiningPhilosophers, TestSetRefuses, TestSetLeavesNothingBehind.
//   - Losing one lock ends the work, or the wait, with ErrLockLost. With WithWait, Hold starts over if a lock
//     expires while it waits for the others. Tests: TestLossOfOneOfASet, TestSetThatLosesALockWhileItWaits,
//     TestSetWithWaitOutlastsAnOutage.
//   - The token is valid for all the locks. After it gets the last lock, Hold renews the others, to verify that
//     none has a newer holder. Tests: TestTokenOfASet.
//
// # Shared and Permits
//
//   - The permits of all holders add up to at most the smallest limit that any of them has passed. The number
//     of holders is bounded. Tests: TestHundredTriesForThreePermits, TestLimitIsLoweredAndRaised,
//     TestHoldersOfALockAreBounded.
//   - Readers and writers share one queue. The waiters at its front get the lock together, as long as there are
//     enough permits. Later readers do not overtake a writer, so it cannot starve. Tests:
//     TestReadersFollowAWriterTogether, TestNobodyFitsAndWaits, TestWriterIsNotStarved.
//   - Wait=false succeeds if enough permits are free, and nobody of the same or a higher priority waits. Tests:
//     ● TestSharesAnswers.
//   - Each share has its own RequestID, token, TTL and metadata. LockInfo shows the oldest. And, Lead and Once
//     refuse shares. Tests: ● TestBadSharesAreRefused, TestEachShareEndsAlone, ● TestHoldersAreListed.
//   - Shares survive leader changes and restarts. Tests: TestSharesSurviveFailures, TestSharesWithAMemberDown.
//   - fence.Guard.Admit refuses tokens below Lock.Floor, which is the token of the oldest holder. It cannot
//     reject an expired share while an older share is still held. Tests: TestStaleWriterAfterReaders,
//     TestAdmitRefusesWhatIsBelowTheFloor.
//
// # Watch
//
//   - Watch yields all matching locks, then each one that is granted or freed. It never goes back to an older
//     state. Tests: ● TestWatch, TestWatchOfAFreeLock, TestWatchNeverGoesBack.
//   - After its first answer, a watcher that is disconnected gets an error within 15 s. When it is connected
//     again, Watch yields all matching locks again. Tests: TestWatcherThatIsCutOff, TestWatchAcrossRestarts.
//   - GetLocks with After waits for changes since that Revision, and is linearizable. If the member no longer
//     has those changes, it returns all matching locks. Tests: TestRevisionsGrow, ● TestLooksThatWait,
//     TestLookAfterARestore, TestWatcherOfACutOffMember.
//
// # Wanted
//
//   - The channel is closed when a lock of the hold has a waiter, even one that arrived before you called
//     Wanted. This never ends the hold. Tests: ● TestWanted, TestWantedFromTheContextOfWork,
//     TestEachShareIsWanted.
//   - The notification survives leader changes and outages. Under a policy, it needs look. Tests:
//     ● TestWantedSurvivesLeaderChanges, TestWantedAfterAnOutageOfTheClient, TestWantedTellsOnlyWhatMayBeSeen.
//   - All holds of a client share one open call, which starts only when you first call Wanted. If a server or
//     wrapper ignores its filter, the client polls once a second. Tests: ● TestHoldsShareOneCallForWaiters,
//     TestWantedPollsIfTheFilterIsIgnored.
//   - GetLocks with the filter Wanted lists the locks of those tokens that have waiters. With Wait, it waits
//     for one. Tests: ● TestListOfWantedGrants.
//
// # Mutexes
//
//   - The callers of a set queue in their process, in order. The cluster sees one waiter for each name. Without
//     Keep, each caller gets a new token. Tests: TestCallersQueueInTheirProcess,
//     TestWithoutKeepEachCallerGetsANewToken.
//   - The set serves callers in order until deadlines interrupt two uses in a row. It then passes a caller at
//     most 16 times. WithWait limits only the wait. Tests: TestOrderChangesOnlyAfterTwoInterruptedUses,
//     TestPassesAreBoundedAndEndWithTheBacklog, TestWithWaitLimitsOnlyTheWait.
//   - The set keeps its position in the cluster's queue while any caller waits. Renewals have the latest
//     caller's context values. Tests: TestSetKeepsItsPositionWhileAnyCallerWaits,
//     TestKeptGrantRenewsWithItsLatestCallersValues.
//   - The results of TryLock and of a timeout distinguish an outage from a busy lock. Tests:
//     TestTryLockTellsAnOutageFromABusyLock, TestTimeoutTellsAHolderFromAnOutage.
//   - When its member closes, a set releases its idle grants, and those whose cancelled work returns in time.
//     Tests: TestMemberThatClosesHandsOverTheLocksOfASet.
//   - After a lock is lost, the set's other callers still wait until Unlock, which reports the loss. Unlocking
//     what is not locked is an error. Tests: TestNameStaysClosedAfterALoss, TestUnlockOfWhatIsNotLocked.
//   - A kept grant is reused only if its last user succeeded before its context ended, and if the lease has not
//     expired. Tests: TestGrantIsPassedOnOnlyAfterASuccess, TestSuspendedProcessDoesNotEnterOnALostGrant.
//   - If another process waits, an idle grant is released at once, and a busy one after the time of WithTurn.
//     TryLock also makes another set release an idle grant. Tests: TestIdleGrantIsReleasedAtOnce,
//     TestBusyGrantIsReleasedAfterItsTurn, TestTryAsksAnIdleGrantBack.
//   - WithMaxHold applies to each use separately. Close releases all locks. Tests: TestMaxHoldCountsForEachUse,
//     TestCloseReleasesAll, TestCloseDoesNotWaitForEver.
//
// [the guarantees]: https://github.com/raftlock/raftlock/blob/main/docs/reference/guarantees.md
// [a margin for clock drift]: https://github.com/raftlock/raftlock/blob/main/docs/reference/guarantees.md#time
// [moved a raw Acquire]: https://github.com/raftlock/raftlock/blob/main/docs/design.md#the-path-of-a-call
// [overload]: https://github.com/raftlock/raftlock/blob/main/docs/guides/scale.md#overload
// [policy]: https://github.com/raftlock/raftlock/blob/main/docs/guides/security.md#permissions
// [recovery]: https://github.com/raftlock/raftlock/blob/main/docs/guides/disasters.md#recover-from-a-lost-quorum
// [test for them in that order]: https://github.com/raftlock/raftlock/blob/main/docs/reference/errors.md#do-and-hold
package contract
