package main

import (
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/buildinfo"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// During an upgrade, an operator must see which members are left. Each endpoint tells its own
// version, and the leader tells those of the others.
func TestStatusShowsVersions(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	f := newFleet(t, 3, nil)
	s := &session{t: t, endpoints: f.endpoints()}
	eventually(t, "status shows the versions of three endpoints and two peers", func() bool {
		_, text := s.run("status")
		_, asJSON := s.run("status", "--json")
		return strings.Count(text, buildinfo.Version()) == 5 && strings.Count(asJSON, `"version": "`+buildinfo.Version()) == 5
	})
}

// A member was added, and nobody has started it. The leader sends it nothing yet.
func TestStatusShowsAMemberThatHasNotJoined(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	noError(t, f.members[0].Node().AddMember(t.Context(), "n4", "127.0.0.1:1"))
	s, row := &session{t: t, endpoints: f.endpoints()}, regexp.MustCompile(`\nn4 +0 +[1-9][0-9]* +no +-\n`)
	eventually(t, "status shows the new member", func() bool {
		_, out := s.run("status")
		return row.MatchString(out)
	})
}

func TestStatusShowsHiddenNumbersAsDashes(t *testing.T) {
	v := memberView{Endpoint: "e", answered: true}
	v.fill(&client.ClusterStatus{RaftStatus: &client.RaftStatus{NodeID: "n1", Role: "Leader", LeaderID: "n1", Term: 2}})
	var out strings.Builder
	noError(t, (&asking{}).print(&out, []memberView{v}))
	if !strings.Contains(strings.Join(strings.Fields(out.String()), " "), "e n1 Leader n1 2 - - - ") {
		t.Errorf("it prints\n%s", &out)
	}
}

func TestStatusShowsAMandateButNotAsAWarning(t *testing.T) {
	const warning = "with fewer than three voters, the cluster survives no failure"
	synctest.Test(t, func(t *testing.T) {
		d := testcluster.DeployWithArbiter(t, 1)
		time.Sleep(2 * time.Second)
		status, err := d.Dial().GetStatus(t.Context(), &client.GetStatusRequest{})
		noError(t, err)
		v := memberView{answered: true}
		v.fill(status)
		var out strings.Builder
		noError(t, (&asking{}).print(&out, []memberView{v}))
		if v.Warning != warning || !regexp.MustCompile(` serving; the arbiter's mandate lasts another \w+; `+warning+`\n`).MatchString(out.String()) {
			t.Errorf("the warning is %q, and it prints\n%s", v.Warning, &out)
		}
	})
}
