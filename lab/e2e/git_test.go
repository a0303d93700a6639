package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/gittest"
	"github.com/pgctl/pgctl/model"
)

// waitForCommit waits until a git source has finished with a commit.
func waitForCommit(t *testing.T, source, commit string, want model.GitState) {
	t.Helper()
	eventually(t, source+" is "+string(want), func() (bool, string) {
		status := getJSON[api.GitSource](t, "manifest", "git", "show", source).Status
		return status.Commit == commit && status.State == want, fmt.Sprintf("%+v", status)
	})
}

func storedCluster(t *testing.T, name string) model.Cluster {
	t.Helper()
	return readDetail(t, name).Cluster
}

func wantOutput(t testing.TB, out string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(out, part) {
			t.Fatalf("the output lacks %q:\n%s", part, out)
		}
	}
}

// Pushes create, change and prune clusters, and nothing else deletes one.
func TestGitSync(t *testing.T) {
	mainPath(t, "clusters")

	repository := gittest.New(t)
	withWorkMem := func(value string) string {
		return strings.Replace(manifest("git-app", 1), `"15"}`, `"15", parameters: {work_mem: `+value+`}}`, 1)
	}
	apply(t, manifest("git-old", 0))
	repository.Push(map[string]string{"db/old.yaml": manifest("git-old", 0)})
	add := []string{
		"manifest", "git", "add", "infra", repository.Bare, "--path=db", "--team=acme", "--prune", "--interval=5s",
	}
	wantOutput(t, mustFail(t, "", append(add, "--dry-run")...), "git-old is managed manually")
	wantOutput(t, mustRun(t, append(add, "--take-over")...), "db/old.yaml  synced")

	commit := repository.Push(map[string]string{
		"db/app.yaml":     withWorkMem("5MB"),
		"db/foreign.yaml": strings.Replace(manifest("git-foreign", 0), "acme", "ecom", 1),
	})
	waitForCommit(t, "infra", commit, model.GitFailed)
	wantOutput(t, mustFail(t, "", "manifest", "git", "show", "infra"), "restricted to the clusters of team acme")
	waitForOutput(t, []string{"events", "git-app", "--audit"}, "git:infra", commit+":db/app.yaml")
	waitHealthy(t, "git-app", 0)
	mustRun(t, "psql", "git-app", "--", "-c", "CREATE TABLE kept AS SELECT 'still here' AS note")
	waitForSQL := func(sql, want string) {
		t.Helper()
		eventually(t, sql, func() (bool, string) {
			out, _ := runCLI("", "psql", "git-app", "--", "-Atc", sql)
			return strings.Contains(out, want), out
		})
	}
	repository.Push(map[string]string{"db/app.yaml": withWorkMem("6MB"), "db/foreign.yaml": ""})
	mustRun(t, "manifest", "git", "run", "infra")
	waitForSQL("SHOW work_mem", "6MB")
	revision := storedCluster(t, "git-app").Revision
	if mustRun(t, "manifest", "git", "run", "infra"); storedCluster(t, "git-app").Revision != revision {
		t.Error("an unchanged commit changed the cluster")
	}

	// A viewer sees what a merge would do.
	checkout := t.TempDir()
	if err := os.WriteFile(filepath.Join(checkout, "app.yaml"), []byte(withWorkMem("9MB")), 0o600); err != nil {
		t.Fatal(err)
	}
	viewer := createToken(t, "git-reviewer", "--role", "viewer", "--team", "acme")
	wantOutput(t, mustFail(t, "", "diff", "-f", checkout, "--source", "infra", "--token-file", viewer),
		"git-app differs in spec.postgresql.parameters.work_mem", "(cluster git-old)", "will be deleted")

	// Manual changes need a flag, and are drift.
	wantOutput(t, mustFail(t, withWorkMem("7MB"), "apply", "-f", "-"), "is managed by git:infra")
	wantOutput(t, mustFail(t, "", "delete", "git-app", "--confirm", "git-app"), "is managed by git:infra")
	if out, err := runCLI(withWorkMem("7MB"), "apply", "-f", "-", "--keep-source", "--wait=false"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	wantOutput(t, mustFail(t, "", "manifest", "git", "run", "infra"), "drifted", "spec.postgresql.parameters.work_mem")
	mustRun(t, "manifest", "git", "run", "infra", "--correct-drift")

	// Neither a refused replacement nor a mass deletion deletes anything.
	repository.Push(map[string]string{"db/app.yaml": strings.Replace(withWorkMem("6s"), "git-app", "git-new", 1)})
	wantOutput(t, mustFail(t, "", "manifest", "git", "run", "infra"), "work_mem")
	repository.Push(map[string]string{"db/app.yaml": "", "db/old.yaml": "", "db/README": "empty"})
	wantOutput(t, mustFail(t, "", "manifest", "git", "run", "infra"), "refusing to delete 2 of 2 clusters")
	if c := storedCluster(t, "git-app"); c.Deleted != nil || c.Spec.Parameters["work_mem"] != "6MB" {
		t.Fatalf("after bad commits: %+v", c)
	}

	// A pruned cluster comes back with its data, through git or by hand.
	repository.Push(map[string]string{"db/old.yaml": manifest("git-old", 0)})
	mustRun(t, "manifest", "git", "run", "infra")
	waitStopped(t, "git-app")
	repository.Push(map[string]string{"db/app.yaml": withWorkMem("6MB"), "db/old.yaml": ""})
	wantOutput(t, mustFail(t, "", "manifest", "git", "run", "infra"), "--confirm-prune 1")
	mustRun(t, "manifest", "git", "run", "infra", "--confirm-prune", "1")
	waitForSQL("TABLE kept", "still here")
	wantOutput(t, mustRun(t, "cluster", "undelete", "git-old", "--wait=false"), "its source is now manual")
	if mustRun(t, "manifest", "git", "run", "infra"); storedCluster(t, "git-old").Deleted != nil {
		t.Error("an undeleted cluster was pruned again")
	}

	checkLeaderKilledDuringSync(t, repository)
	mustRun(t, "manifest", "git", "remove", "infra")
	purgeCluster(t, "git-app") // needs no flag any more
}

// checkLeaderKilledDuringSync kills the Raft leader once it has begun to apply a commit that takes several seconds.
func checkLeaderKilledDuringSync(t *testing.T, repository *gittest.Repository) {
	const count = 25
	var documents []string
	for i := range count {
		documents = append(documents, manifest(fmt.Sprintf("git-many%d", i), 0))
	}
	created := func() (n int) {
		for _, c := range getJSON[[]api.ClusterSummary](t, "list") {
			if strings.HasPrefix(c.Name, "git-many") && c.Source == model.GitSource("infra") {
				n++
			}
		}
		return n
	}
	var leader string
	eventually(t, "a Raft leader", func() (bool, string) {
		servers := getJSON[api.Servers](t, "system", "raft", "list").Servers
		if i := slices.IndexFunc(servers, func(s api.Server) bool { return s.Role == "leader" }); i >= 0 {
			leader = servers[i].Name
		}
		return leader != "", fmt.Sprint(servers)
	})
	commit := repository.Push(map[string]string{"db/many.yaml": strings.Join(documents, "---\n")})
	mustRun(t, "manifest", "git", "run", "infra", "--wait=false")
	eventually(t, "the first cluster", func() (bool, string) { return created() > 0, "none" })
	killHost(t, leader)
	waitForCommit(t, "infra", commit, model.GitSynced)
	if n := created(); n != count {
		t.Errorf("%d of %d clusters exist", n, count)
	}
	mustRun(t, "dev", "up")
	waitHealthy(t, "git-app", 0)
}

// BenchmarkGitPlan measures pgctl manifest git add --dry-run, from fetch to output, for 500 manifests with
// parameters that the daemon has not seen before, and then once more. They have ten sets of parameters between them,
// or in "distinct" one each. In "existing" they change stopped clusters, which are left in the playground.
func BenchmarkGitPlan(b *testing.B) {
	const count = 500
	name := func(i int) string { return fmt.Sprintf("plan%d", i) }
	workMem := 1000
	// By default, one team may not have that many clusters.
	mustRun(b, "system", "setting", "set", "team_limits", `{"acme": {"clusters": 1000, "ports": 1000}}`)
	defer mustRun(b, "system", "setting", "set", "team_limits", "null")
	for _, c := range []struct {
		name, want string
		sets       int
	}{{"new", "does not exist", 10}, {"distinct", "does not exist", count}, {"existing", "differs in", 10}} {
		b.Run(c.name, func(b *testing.B) {
			if c.name == "existing" {
				var all strings.Builder
				for i := range count {
					all.WriteString("---\n" + manifest(name(i), 0))
				}
				if out, err := runCLI(all.String(), "apply", "-f", "-", "--wait=false"); err != nil {
					b.Fatal(err, lastLines(out, 5))
				}
			}
			repository := gittest.New(b)
			var first, again time.Duration
			for b.Loop() {
				files := map[string]string{}
				for i := range count {
					files[name(i)+".yaml"] = strings.Replace(manifest(name(i), 3), `"15"}`,
						fmt.Sprintf(`"15", parameters: {work_mem: %dkB, max_connections: 200}}`, workMem+i%c.sets), 1)
				}
				workMem += count
				repository.Push(files)
				for _, total := range []*time.Duration{&first, &again} {
					start := time.Now()
					out := mustRun(b, "manifest", "git", "add", "plan", repository.Bare, "--dry-run", "--take-over")
					*total += time.Since(start)
					if !strings.Contains(out, c.want) || strings.Count(out, " pending") <= count {
						b.Fatal(lastLines(out, 5))
					}
				}
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(first.Seconds()/float64(b.N), "first-s")
			b.ReportMetric(again.Seconds()/float64(b.N), "again-s")
		})
	}
}
