package e2e

import (
	"fmt"
	"math"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/lab/browser"
)

// TestDocumentationImages takes the screenshots in docs/images, for make screenshots. The charts have a point for each
// minute, so the load runs until MINUTES of them have ended.
func TestDocumentationImages(t *testing.T) {
	longRun(t, ownPlayground)
	if os.Getenv("PGCTL_SCREENSHOTS") == "" {
		t.Skip("only takes pictures; run make screenshots")
	}
	mustStartPlayground(t)

	mustRun(t, "system", "setting", "set", "backup_repository", archiveDir(t))
	mustRun(t, "system", "setting", "set", "db_hosted_zone", "db.example.org")
	mustRun(t, "system", "setting", "set", "defaults.source_ranges", "10.1.0.0/16")
	apply(t, manifest("shop", 3, "allowedSourceRanges: [127.0.0.0/8]"))
	target := dsn(t, "shop")
	pgbench := func(args ...string) *exec.Cmd { return exec.Command("pgbench", append(args, target)...) }
	if out, err := pgbench("--initialize", "--scale=5").CombinedOutput(); err != nil {
		t.Fatalf("pgbench: %v\n%s", err, out)
	}

	// A steady load, and waves on top of it.
	startCommand(t, pgbench("--no-vacuum", "--client=8", "--rate=60", "--time=86400"))
	waitRestorable(t, "shop")
	mustRun(t, "backup", "verify", "shop")
	minutes := positiveFromEnv(t, "MINUTES", 15)
	began := time.Now().Truncate(time.Minute)
	for time.Since(began) < time.Duration(minutes)*time.Minute+5*time.Second {
		clients := int(20 - 14*math.Cos(time.Since(began).Minutes()))
		wave := pgbench("--no-vacuum", "--select-only", "--time=5",
			fmt.Sprint("--client=", clients), fmt.Sprint("--rate=", 15*clients))
		if out, err := wave.CombinedOutput(); err != nil {
			t.Fatalf("pgbench: %v\n%s", err, out)
		}
	}

	c := console{browser.Start(t), t}
	c.Resize(1440, 870)
	c.Open(startCLI(t, "ui", "shop", "--no-browser")() + fmt.Sprintf("&from=%dm", minutes))
	c.Await(`find(".page-header .badge", "Healthy") && $(".chart") && $(".code pre")`)
	c.AwaitResponses()
	c.Screenshot("overview")

	forgotten, err := pgx.Connect(t.Context(), target+"&application_name=month-end")
	if err != nil {
		t.Fatal(err)
	}
	defer forgotten.Close(t.Context())
	if _, err := forgotten.Exec(t.Context(), "BEGIN; UPDATE pgbench_branches SET bbalance = 0 WHERE bid = 1"); err != nil {
		t.Fatal(err)
	}
	c.visit("/clusters/shop/pgview")
	c.Await(`$$(".processes tr").filter((row) => row.innerText.includes("waits for")).length >= 6`)
	c.Screenshot("pgview")

	c.visit("/create")
	c.set("metadata.name", "orders")
	c.set("spec.teamId", "acme")
	c.activate(".option", "Small")
	c.Await(`find(".yaml", "2Gi") && find(".summary", "Ready to create")`)
	c.Screenshot("create")
}
