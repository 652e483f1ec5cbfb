package overview

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/statustext"
	"github.com/raftlock/raftlock/internal/jobrecord"
)

// viewWith judges a cluster of three, as its leader a sees it, after a change of that status.
func viewWith(change func(*client.ClusterStatus)) View {
	status := &client.ClusterStatus{
		RaftStatus: &client.RaftStatus{NodeID: "a", LeaderID: "a", CommitIndex: 5000},
		Health:     &client.HealthStatus{Status: client.HealthStatusServing},
		Members:    []*client.MemberStatus{{Name: "a", Role: "Leader", Answers: true}, {Name: "b", Role: "Follower", Answers: true}, {Name: "c", Role: "Follower", Answers: true}},
	}
	change(status)
	return judge(clusterOf(status), Table{}, History{})
}

func TestEachFindingSaysWhatToDoAndWhenItEnds(t *testing.T) {
	type member = client.MemberStatus
	ofMember := func(change func(*member)) []Finding {
		return viewWith(func(s *client.ClusterStatus) { change(s.Members[1]) }).Findings
	}
	ofConditions := func(c client.Conditions) []Finding { return ofMember(func(m *member) { m.Conditions = &c }) }
	ofNote := func(kind string) []Finding {
		return ofMember(func(m *member) {
			m.Warnings, m.WarningKinds = []string{"recovered: x"}, map[string]string{"recovered: x": kind}
		})
	}
	ofOutage := func(takeoverIn time.Duration) []Finding {
		return viewWith(func(s *client.ClusterStatus) {
			s.Health.Conditions = &client.Conditions{TakeoverIn: takeoverIn}
			for _, m := range s.Members {
				m.Role, m.Problem = "Follower", "no leader"
			}
		}).Findings
	}
	ofView := func(c Cluster, t Table, h History) []Finding { return judge(c, t, h).Findings }
	ofQueues := func(all queues) []Finding { return all.findings(time.Now()) }
	ofJob := func(job jobrecord.Status) []Finding { f, _ := judgeJob(job); return []Finding{f} }
	stuck, long := queue{LockInfo: new(client.LockInfo), blocked: longWait}, queue{LockInfo: &client.LockInfo{WaiterCount: longQueue}, longestWait: pileWait}
	for name, c := range map[string]struct {
		findings    []Finding
		level       Level
		action, end string
	}{
		"two clusters":         {ofConditions(client.Conditions{TwoClusters: "x"}), Down, "Stop all instances", "ends when only one cluster"},
		"no leader":            {viewWith(func(s *client.ClusterStatus) { s.Members[0].Role = "Follower" }).Findings, Warning, "start the missing voters", "ends when a leader answers"},
		"a silent member":      {ofMember(func(m *member) { m.Answers = false }), Warning, "Check its process", "ends when it answers again, or is removed. Unless the members are fixed"},
		"a stuck member":       {ofMember(func(m *member) { m.Problem = "x" }), Warning, "Its log", "ends when it serves"},
		"a learner":            {ofMember(func(m *member) { m.Role = "Learner" }), Warning, "check its disk", "until it has its vote"},
		"a member far behind":  {ofMember(func(m *member) { m.Lag, m.LagKnown = farBehind, true }), Warning, "Check its disk", "ends when it has caught up"},
		"the arbiter":          {ofConditions(client.Conditions{ArbiterFailure: "x"}), Warning, "Check the database", "ends when every member"},
		"a change that lasts":  {ofConditions(client.Conditions{PendingChange: "x"}), Warning, "Stop no voter", "ends when the change is complete"},
		"a planned change":     {ofConditions(client.Conditions{PendingChange: "x", PlannedChange: "c"}), Info, "No action", "more than 30s"},
		"a change that waits":  {ofNote(statustext.Change), Warning, "Stop no voter", "ends when the change is complete"},
		"the last change":      {ofNote(statustext.LastChange), Warning, "why it has failed", "ends a minute after"},
		"few voters":           {ofNote(statustext.FewVoters), Info, "To survive a failure", "run two instances"},
		"a takeover":           {ofNote(statustext.Takeover), Info, "check that it was repeated", "ends an hour after"},
		"long TTLs":            {ofNote(statustext.LongTTLs), Info, "DefaultTTL", "ends a few minutes after"},
		"another warning":      {ofNote(""), Warning, "log says more", "ends with its cause"},
		"no instance serves":   {ofOutage(0), Down, "another instance does not help", "ends when the cluster has a leader"},
		"a takeover is due":    {ofOutage(time.Minute), Down, "Restart the instances that have died", "after the takeover"},
		"a pause":              {ofView(Cluster{MembersHidden: true, pauseLeft: time.Minute}, Table{}, History{}), Down, "by themselves", "after the pause"},
		"no status":            {ofView(Cluster{StatusError: "x"}, Table{}, History{}), Down, "ask another instance", "ends when the status"},
		"no listing":           {ofView(Cluster{}, Table{LocksError: "x"}, History{}), Warning, "ask another instance", "ends with the next listing"},
		"no history":           {ofView(Cluster{}, Table{}, History{failure: "x"}), Warning, "ask another instance", "ends when the history"},
		"a deadlock":           {ofView(Cluster{}, Table{}, History{Deadlocks: []Deadlock{{}}}), Warning, "releases its lock", "ends when one of these"},
		"an expiry":            {ofView(Cluster{Expired: 1}, Table{}, History{}), Warning, "check whether their work", "ends a minute after"},
		"a stuck lock":         {ofQueues(queues{worstFirst: []queue{stuck}}), Warning, "If it hangs, stop it", "ends when the lock passes on"},
		"a long queue":         {ofQueues(queues{worstFirst: []queue{long}}), Warning, "split it", "ends when the queue moves"},
		"more stuck locks":     {ofQueues(queues{unreadStuck: 1}), Warning, "the locks above first", "ends when all that are left"},
		"more long queues":     {ofQueues(queues{worstFirst: slices.Repeat([]queue{long}, maxNamed+1)})[maxNamed:], Warning, "the locks above first", "ends when all that are left"},
		"unread queues":        {ofQueues(queues{unread: 1}), Warning, "search for it", "ends when fewer locks"},
		"a job that is ahead":  {ofJob(jobrecord.Status{Ahead: 1}), Warning, "Correct the clocks", "ends when the record"},
		"a job that gave up":   {ofJob(jobrecord.Status{GaveUp: time.Now()}), Warning, "raftlock job run", "next success ends"},
		"a job that fails":     {ofJob(jobrecord.Status{FailuresInARow: manyFailures}), Warning, "raftlock job history", "next success ends"},
		"an overdue job":       {ofJob(jobrecord.Status{Overdue: lateJob + 1}), Warning, "Check that an instance runs it", "ends when the job"},
		"two expressions":      {ofJob(jobrecord.Status{OtherSchedule: "@daily"}), Warning, "its own name", "ends once"},
		"a job that is double": {ofJob(jobrecord.Status{Doubled: true}), Warning, "its own name", "ends once"},
	} {
		if len(c.findings) != 1 {
			t.Errorf("%s: want one finding, got %+v", name, c.findings)
			continue
		}
		f := c.findings[0]
		if advice := strings.Join(f.Advice, " "); f.Level != c.level || !strings.Contains(advice, c.action) || !strings.Contains(advice, c.end) {
			t.Errorf("%s: want the level %s, %q and %q, got %+v", name, c.level, c.action, c.end, f)
		}
	}
}

func TestFewVotersAreToldOnceAndNotOfAPairWithAnArbiter(t *testing.T) {
	for _, c := range []struct {
		voters, findings int
		mandate          time.Duration
	}{{2, 1, 0}, {2, 0, time.Minute}, {1, 1, time.Minute}} {
		v := viewWith(func(s *client.ClusterStatus) {
			for i, m := range s.Members {
				m.Warnings, m.WarningKinds = []string{"x"}, map[string]string{"x": statustext.FewVoters}
				m.Conditions = &client.Conditions{MandateLeft: c.mandate}
				if i >= c.voters {
					m.Role, m.Conditions = "Client", nil
				}
			}
		})
		if len(v.Findings) != c.findings {
			t.Errorf("%+v: %v", c, v.Findings)
		}
	}
}
