package repo

import (
	"cmp"
	"go/doc/comment"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A claim says which test runs code blocks of a page.
//
// It covers only blocks that begin with prefix. With source, it covers those that this file
// contains. Without, the test reads the page, and the claim covers the blocks in language.
type claim struct {
	page, source, prefix string
	file, test           string
	language             string // default: sh
	section              string // a second-level heading; default: the whole page
}

var claims = []claim{
	{page: "README.md", source: readmeProgram, file: "examples/first/main_test.go", test: "TestProgramPrintsATokenAndWarnsOfReplicas"},
	{page: "README.md", prefix: "go run ./cmd/raftlock demo\ngo test ./...\n", file: "tests/repo/docs_test.go", test: "TestReadmeCommands"},
	{page: "README.md", prefix: "go get ", file: "tests/repo/install_test.go", test: "TestLongGoGetAndGoInstall"},
	{page: "docs/guides/arbiter.md", source: "examples/service/smallest/main.go", file: "tests/repo/docs_test.go", test: "TestDocExample"},
	{page: "docs/guides/leader.md", source: "examples/service/smallest/main.go", file: "tests/repo/docs_test.go", test: "TestDocExample"},
	{page: "README.md", source: "examples/service/smallest/main.go", file: "tests/repo/docs_test.go", test: "TestDocExample"},
	{page: "docs/guides/without-sql.md", source: "examples/tusd/guide_linux_test.go", test: "TestLongFirstLinesOfTheGuide"},
	{page: "docs/guides/without-sql.md", source: "examples/tusd/main.go", file: "examples/tusd/main_linux_test.go", test: "TestLongRolloutKeepsOpenUploads"},
	{page: "docs/guides/explore.md", source: "tests/stores/explore_guide_test.go", test: "TestExploreGuide"},
	{page: "docs/guides/testing.md", source: "tests/stores/expire_test.go", test: "TestLateWriteAfterExpireIsRefused"},
	{page: "docs/guides/explore.md", prefix: "s.Invariant(", source: "tests/stores/explore_commit_test.go", test: "TestExploreEndsAtTheFirstViolation"},
	{page: "docs/reference/explore.md", prefix: "conn, err := grpc", source: "testcluster/scenario_process_test.go", test: "TestGRPCHandlersHaveStepsAndFaults"},
	{page: "docs/reference/explore.md", source: "testcluster/explore_guide_test.go", test: "TestProgramsOfTheTestingGuide"},
	{page: "docs/guides/explore.md", source: "tests/stores/explore_pgxpool_test.go", test: "TestExplorePgxpool"},
	{page: "docs/guides/explore.md", language: "text", section: "CheckLocks", file: "tests/stores/explore_checklocks_test.go", test: "TestCheckLocksReportsAsInTheGuide"},
	{page: "docs/guides/explore.md", language: "text", file: "tests/stores/explore_guide_test.go", test: "TestExploreGuide"},
	{page: "docs/guides/explore.md", source: "examples/service/service_test.go", test: "TestBillsAndReportsSurviveFaults"},
	{page: "docs/guides/testing.md", source: "examples/service/api_test.go", test: "TestAnswers"},
	{page: "docs/guides/testing.md", source: "examples/service/main_test.go", test: "TestRunMigratesUnderALock"},
	{page: "docs/reference/benchmarks.md", prefix: "make compare\n", file: "bench/plan_test.go", test: "TestEverySystemGrantsAndRefuses"},
	{page: "docs/guides/other-setups.md", source: "embed/example_pages_test.go", test: "TestRemoteProgramOfFixedMembers"},
	{page: "docs/guides/first-steps.md", source: "examples/service/main.go", file: "cmd/raftlock/doc_examples_linux_test.go", test: "TestLongFirstStepsPage"},
	{page: "docs/guides/first-steps.md", source: "examples/service/api.go", file: "examples/service/service_test.go", test: "TestBillsAndReportsSurviveFaults"},
	{page: "docs/guides/first-steps.md", source: "examples/service/jobs.go", file: "examples/service/service_test.go", test: "TestBillsAndReportsSurviveFaults"},
	{page: "docs/guides/first-steps.md", source: "examples/service/api_test.go", test: "TestAnswers"},
	{page: "docs/guides/first-steps.md", file: "cmd/raftlock/doc_examples_linux_test.go", test: "TestLongFirstStepsPage"},
	{page: "docs/guides/remote.md", source: "examples/published/main.go", file: "examples/published/main_test.go", test: "TestProgram"},
	{page: "docs/guides/remote.md", section: "The published API", file: "cmd/raftlock/doc_examples_linux_test.go", test: "TestLongPublishedAPIPage"},
	{page: "docs/guides/remote.md", source: "examples/remote/main.go", file: "examples/remote/main_test.go", test: "TestProgramSurvivesARolloutAndATakeover"},
	{page: "docs/guides/remote.md", section: "Issue a certificate", file: "cmd/raftlock/doc_remote_linux_test.go", test: "TestRemotePageIssuesWhatTheManifestMounts"},
	{page: "docs/guides/locks.md", source: "examples/recipes/recipes.go", file: "examples/recipes/recipes_test.go", test: "TestReserveInterruptsNoWorkInABacklog"},
	{page: "docs/guides/recipes.md", source: "examples/recipes/recipes.go", file: "examples/recipes/recipes_test.go", test: "TestReserveInterruptsNoWorkInABacklog"},
	{page: "docs/guides/shell.md", file: "cmd/raftlock/doc_linux_test.go", test: "TestShellRecipes"},
	{page: "docs/reference/command.md", section: "Signals", file: "cmd/raftlock/lock_stop_linux_test.go", test: "TestRecipeOfATrapPassesSIGTERMOn"},
	{page: "docs/guides/fencing.md", source: "tests/stores/guide_test.go", test: "TestProgramsOfTheStoresGuide"},
	{page: "docs/guides/jobs.md", source: "tests/stores/guide_test.go", test: "TestProgramsOfTheStoresGuide"},
	{page: "docs/guides/remote.md", language: "nginx", file: "examples/remote/nginx_test.go", test: "TestProgramBehindNginx"},
	{page: "docs/guides/databases.md", source: "tests/stores/guide_test.go", test: "TestProgramsOfTheStoresGuide"},
	{page: "docs/guides/other-stores.md", language: "sql", file: "tests/stores/stores_linux_test.go", test: "TestPublishedRecipes"},
	{page: "docs/guides/other-stores.md", language: "lua", file: "tests/stores/stores_linux_test.go", test: "TestPublishedRecipes"},
	{page: "docs/guides/jobs.md", source: "schedule/example_test.go", test: "TestProgramOfTheJobsPage"},
	{page: "docs/guides/jobs.md", source: "tests/stores/guide_lifecycle_test.go", test: "TestRecipesOfAServicesLifecycle"},
	{page: "docs/guides/recipes.md", source: "tests/stores/guide_lifecycle_test.go", test: "TestRecipesOfAServicesLifecycle"},
	{page: "docs/guides/deployment.md", source: "tests/stores/guide_lifecycle_test.go", test: "TestRecipesOfAServicesLifecycle"},
	{page: "README.md", source: "examples/remote/main.go", file: "examples/remote/main_test.go", test: "TestProgramSurvivesARolloutAndATakeover"},
	{page: "README.md", source: "testcluster/example_test.go", file: "testcluster/example_test.go", test: "Example_crash"},
	{page: "docs/guides/groups.md", source: "tests/stores/guide_groups_test.go", test: "TestItemsAreFencedAsInTheGuide"},
	{page: "docs/guides/groups.md", source: "examples/partitions/service.go", file: "examples/partitions/main_test.go", test: "TestLongRolloutAndKill"},
	{page: "docs/guides/leader.md", source: "examples/partitions/service.go", file: "examples/partitions/main_test.go", test: "TestLongRolloutAndKill"},
	{page: "docs/guides/recipes.md", source: "tests/stores/rows_test.go", test: "TestRows"},
	{page: "docs/guides/jobs.md", source: "examples/service/jobs_test.go", test: "TestReportIsWrittenEachNightInBerlinTime"},
	{page: "docs/guides/groups.md", source: "examples/recipes/items.go", file: "examples/recipes/items_test.go", test: "TestFinishedShardsLeaveWithoutARestart"},
	{page: "docs/guides/groups.md", source: "examples/recipes/items_test.go", test: "TestChangedSettingsRestartWorkUnderItsLock"},
	{page: "docs/guides/testing.md", source: "tests/stores/guide_schemas_linux_test.go", test: "TestRecipesOnPostgreSQL"},
	{page: "docs/guides/databases.md", source: "tests/stores/guide_schemas_linux_test.go", test: "TestRecipesOnPostgreSQL"},
	{page: "docs/guides/migration.md", source: "examples/recipes/migration_test.go", test: "TestMigratedProgramWaitsAndRenews"},
	{page: "docs/guides/locks.md", source: "examples/recipes/migration_test.go", test: "TestMigratedProgramWaitsAndRenews"},
	{page: "docs/guides/recipes.md", source: "client/blackbox/shares_test.go", test: "TestReadersThatFindWorkWriteOnce"},
	{page: "docs/guides/recipes.md", source: "mutex/example_test.go", test: "TestProgramsOfTheGuide"},
	{page: "mutex/doc.go", source: "mutex/example_test.go", test: "TestProgramsOfTheGuide"},
	{page: "docs/guides/http.md", source: "examples/http/curl.sh", file: "examples/http/workers_test.go", test: "TestLongExamples"},
	{page: "docs/guides/http.md", source: "examples/http/counter.py", file: "examples/http/workers_test.go", test: "TestLongExamples"},
	{page: "docs/guides/http.md", source: "examples/http/counter.mjs", file: "examples/http/workers_test.go", test: "TestLongExamples"},
	{page: "docs/guides/other-setups.md", section: "On a laptop", file: "cmd/raftlock/doc_examples_linux_test.go", test: "TestLongJoinPageRunsOneInstanceAndThreeTwice"},
	{page: "contrib/README.md", section: "Join under systemd", file: "cmd/raftlock/doc_join_linux_test.go", test: "TestLongJoinPage"},
	{page: "docs/guides/other-setups.md", section: "Operations with Join", file: "cmd/raftlock/doc_join_linux_test.go", test: "TestLongDisastersPage"},
	{page: "docs/guides/operations.md", file: "cmd/raftlock/doc_operations_linux_test.go", test: "TestLongOperatingPages"},
	{page: "docs/guides/disasters.md", section: "Fixed members", file: "cmd/raftlock/doc_linux_test.go", test: "TestLongFixedDisastersPage"},
	{page: "docs/guides/disasters.md", file: "cmd/raftlock/doc_join_linux_test.go", test: "TestLongDisastersPage"},
	{page: "contrib/README.md", section: "Fixed members", file: "cmd/raftlock/doc_linux_test.go", test: "TestLongFixedDeploymentPage"},
	{page: "docs/guides/security.md", section: "Certificate files", file: "cmd/raftlock/doc_linux_test.go", test: "TestLongCertificatesPage"},
	{page: "docs/guides/security.md", section: "The cluster secret", file: "cmd/raftlock/doc_operations_linux_test.go", test: "TestLongOperatingPages"},
	{page: "docs/guides/security.md", section: "Permissions", file: "cmd/raftlock/doc_operations_linux_test.go", test: "TestLongOperatingPages"},
	{page: "docs/guides/monitoring.md", source: "examples/service/admin_test.go", test: "TestProgramOfTheMonitoringPage"},
	{page: "docs/guides/monitoring.md", language: "yaml", file: "cmd/raftlock/doc_operations_linux_test.go", test: "TestLongOperatingPages"},
}

var indentation = regexp.MustCompile(`(?m)^\t+`)

func (c claim) covers(t *testing.T, language, code string) bool {
	t.Helper()
	if !strings.HasPrefix(code, c.prefix) {
		return false
	}
	if c.section != "" && !strings.Contains(section(t, c.page, c.section), code) {
		return false
	}
	if c.source == "" {
		return language == cmp.Or(c.language, "sh")
	}
	source, code := indentation.ReplaceAllString(readText(t, c.source), ""), indentation.ReplaceAllString(code, "")
	return strings.Contains(source, strings.TrimSuffix(code, "\n"))
}

// recipesFrom has the heading of each package's documentation at which its recipes begin. The code before is a sketch.
var recipesFrom = map[string]string{"mutex/doc.go": "Choosing a set"}

// codeBlocks returns the matches of fenced in a page, or their like for the recipes of a package.
func codeBlocks(t *testing.T, page string) (blocks [][]string) {
	t.Helper()
	heading, isGo := recipesFrom[page]
	if !isGo {
		return fenced.FindAllStringSubmatch(readText(t, page), -1)
	}
	for _, block := range docFrom(t, path.Dir(page), heading) {
		if code, ok := block.(*comment.Code); ok {
			blocks = append(blocks, []string{"", "go", code.Text})
		}
	}
	return blocks
}

// TestEveryCodeBlockIsRun fails for a block that no test claims, and for a claim without a block.
func TestEveryCodeBlockIsRun(t *testing.T) {
	t.Chdir(moduleRoot)
	used := map[claim]bool{}
	for _, page := range append(documents(t), "mutex/doc.go") {
		for _, block := range codeBlocks(t, page) {
			i := slices.IndexFunc(claims, func(c claim) bool { return c.page == page && c.covers(t, block[1], block[2]) })
			if i < 0 {
				t.Errorf("no test runs this block of %s. Write one, and add it to claims:\n%s", page, block[2])
				continue
			}
			used[claims[i]] = true
		}
	}
	for _, c := range claims {
		if !used[c] {
			t.Errorf("this claim covers no block: %+v", c)
		}
	}
}

func TestClaimsNameTestsThatExist(t *testing.T) {
	t.Chdir(moduleRoot)
	for _, c := range claims {
		file := c.file
		if file == "" {
			file = c.source
		}
		text := readText(t, file)
		if !strings.Contains(text, "\nfunc "+c.test+"(") {
			t.Errorf("%s has no %s", file, c.test)
		}
		if c.source == "" && !strings.Contains(text, path.Base(c.page)+`"`) {
			t.Errorf("%s does not read %s", file, c.page)
		}
	}
}
