package model

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// arbiterScenarios lists the searches of mandate.pml. Each must hold with all rules, and fail without any one that it needs.
var arbiterScenarios = []struct {
	long            bool
	switches, needs string
}{
	{false, "N=2 GENS=3 PAIR CLOSE LATE", "MANDATE LOAD_FIRST PERMIT DROP_PERMIT PAIR_PAUSE GIVE_UP_CLAIM ONLY_VOTER CLOSED_PAUSE REOPEN"},
	{false, "N=2 OFF PAIR CLOSE", "SET_OFF ALL_REPORT RESPECT_OFF KEEP_SETTING COVER_TABLE"},
	{false, "N=2 STALE PAIR TOKENS", "PAUSE PAIR_COMPLETE RECORDED_TOKENS TOKEN_MARGIN TOKEN_LIMIT"},
	{true, "N=2 GENS=3 FAILOVER PAIR", "DISTRUST_PAIR RUNNING_MANDATE RENEW_DROPS_PAIR NOTE_IS_NO_WRITE"},
	{true, "N=2 FAILOVER CLOSE DRIFT", "RESTART_WAIT DISTRUST_CLOSED"},
	{true, "N=2 GENS=3 CLOSE MARK PAIR LATE", "MARK_FOLLOWS"},
	{true, "N=2 CLOSE MARK FAILOVER", "MARK_KEEPS_STAMP"},
	{true, "N=2 CLOSE MARK COUNT", "MARK_DROPS_COUNT"},
	{true, "N=2 GENS=3 CLOSE GRANTS LATE", "PAUSE_HAS_GRANTS RESTORE_PAUSE RESTORE_ONCE"},
	{true, "N=2 GENS=3 CLOSE GRANTS FAILOVER", "RESTORE_INTACT"},
	{true, "N=2 CLOSE GRANTS BOOT LATE", "SAME_BOOT OWN_READING STOP_COUNTS_ONCE"},
	{true, "N=2 CLOSE BOOT MARK", "SAME_BOOT"},
	{true, "N=2 LOSS CLOSE PROOF", "PROOF_OF_CLOSING PROOF_ENDS"},
	{true, "N=2 FAILOVER TTLS", "KEPT_LIMITS"},
	{true, "N=2 FAILOVER PAIR STALE", ""},
	{true, "N=2 COUNT", "COUNT_BY_SWAP COUNT_ONCE RENEW_DROPS_COUNT PAUSE_AFTER_GRACE UNCOUNTED_BACKUP"},
	{true, "N=2 COUNT CLOSE FAILOVER", "RESTART_WAIT"},
	{true, "N=2 LOSS PAIR CLOSE", "REPAIR_IN_TIME NO_OLD_QUORUM MERGE COVER_TABLE"},
	{true, "N=2 GENS=3 TTLS CLOSE", "RECORDED_TTL STEADY_TERMS LONGEST_LEASES LONGEST_PAUSE KEEP_LONGEST"},
	{true, "N=2 GRACES LATE", "LONGEST_GRACE"},
	{true, "N=2 GENS=3 MANUAL DRIFT", "OWN_GENERATION VOUCH RECOVER_OWN DRIFT_MARGIN"},
	{true, "N=3 PAIR LATE", ""},
	{true, "N=3 STALE PAIR", ""},
	{true, "N=3 OFF", "ADOPT_ONCE"},
}

func TestArbiterModel(t *testing.T) {
	testsize.FullOnly(t)
	searchArbiterModel(t, false)
}

func TestLongArbiterModel(t *testing.T) {
	testsize.LongOnly(t)
	searchArbiterModel(t, true)
}

func searchArbiterModel(t *testing.T, long bool) {
	if _, err := exec.LookPath("spin"); err != nil {
		t.Skip("spin is not installed")
	}
	model, _ := filepath.Abs("mandate.pml")
	rules := arbiterRules(t)
	// Only a wrong grant counts, because Spin also reports an index out of range as a violated assertion.
	wrongGrant := regexp.MustCompile(`assertion violated .*(lease|served|highest)`)
	incomplete := regexp.MustCompile(`too small|not completed`)
	for _, s := range arbiterScenarios {
		if s.long != long {
			continue
		}
		t.Run(s.switches, func(t *testing.T) {
			dir := t.TempDir()
			run := func(script string) []byte {
				cmd := exec.Command("sh", "-c", script, model)
				cmd.Dir = dir
				out, err := cmd.CombinedOutput()
				if err != nil {
					t.Fatalf("%s: %v\n%s", script, err, out)
				}
				return out
			}
			searchWithout := func(rule string) []byte {
				position := slices.Index(rules, rule)
				if position < 0 {
					t.Fatalf("the model has no rule %s", rule)
				}
				return run(fmt.Sprintf("RULE=%d ./pan -n -m200000 -w20", position))
			}
			run("spin -DFROM_ENV -D" + strings.ReplaceAll(s.switches, " ", " -D") + ` -a "$0" && gcc -DSAFETY -DNOREDUCE -o pan pan.c`)
			if out := searchWithout("NOTHING"); !bytes.Contains(out, []byte("errors: 0")) || incomplete.Match(out) {
				t.Fatalf("with all rules, want a complete search without errors:\n%s", out)
			}
			for _, rule := range strings.Fields(s.needs) {
				if out := searchWithout(rule); !wrongGrant.Match(out) {
					t.Errorf("without %s, want a wrong grant:\n%s", rule, out)
				}
			}
		})
	}
}

// A rule that no search takes out may have no effect in the model.
func TestArbiterScenariosNeedEveryRule(t *testing.T) {
	var needed []string
	for _, s := range arbiterScenarios {
		needed = append(needed, strings.Fields(s.needs)...)
	}
	for _, rule := range arbiterRules(t)[1:] {
		if !slices.Contains(needed, rule) {
			t.Errorf("no scenario needs %s", rule)
		}
	}
}

// arbiterRules returns the list of rules in mandate.pml. It begins with NOTHING.
func arbiterRules(t *testing.T) []string {
	model, err := os.ReadFile("mandate.pml")
	if err != nil {
		t.Fatal(err)
	}
	_, list, _ := strings.Cut(string(model), "mtype = {")
	list, _, _ = strings.Cut(list, "}")
	var rules []string
	for _, match := range regexp.MustCompile(`(?m)^\t([A-Z_]+)`).FindAllStringSubmatch(list, -1) {
		rules = append(rules, match[1])
	}
	if len(rules) < 2 || rules[0] != "NOTHING" {
		t.Fatalf("the model's rules are %q, want NOTHING and more", rules)
	}
	return rules
}
