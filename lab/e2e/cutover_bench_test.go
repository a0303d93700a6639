package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// BenchmarkCutoverPause compares the longest wait of a pooled client in the cutover or rollback of an online upgrade
// with that under an earlier pgctl, and with the prediction. Run it with -benchtime 1x.
func BenchmarkCutoverPause(b *testing.B) {
	const rows = "insert into event select n, md5(n::text) from generate_series(1, 2000000) n"
	var pgbench, unique []float64
	p := &pauseBench{B: b}
	for _, binary := range withBaseline(b, "cutover") {
		fmt.Println(filepath.Base(binary))
		switchPlayground(b, binary)
		installVersions(b, binOf(b, 18))
		pgbench = append(pgbench, p.measure("pgbench", ""))
		unique = append(unique, p.measure("unique", "create table event (id int not null unique, body text);"+rows))
	}
	p.measure("keyless", "create table event (id int, body text);"+rows)

	b.ReportMetric(pgbench[1]/pgbench[0], "pgbench-ratio")
	b.ReportMetric(unique[1]/unique[0], "unique-ratio")
	b.ReportMetric(p.worstFactor, "prediction-factor")
	b.ReportMetric(0, "ns/op")
}

type pauseBench struct {
	*testing.B
	worstFactor float64 // by which a prediction was too high or too low
}

// measure returns the median pause in seconds for a cluster of two instances. Without a schema, pgbench runs. Otherwise
// a row of the table event is deleted on each side as soon as it takes writes.
func (p *pauseBench) measure(name, schema string) float64 {
	text := manifest(name, 2, "enableConnectionPooler: true", "pgctl: {upgrade: {method: logical}}")
	apply(p.B, text)
	defer purgeCluster(p.B, name)
	if schema == "" {
		benchRun(p.B, exec.Command(binOf(p.B, 18)+"/pgbench", "--initialize", "--scale=10", pooledDSN(p.B, name, "libpq")))
	} else {
		execAt(p.B, dsn(p.B, name), schema, "vacuum analyze event")
	}
	startWriterAt(p.B, dsn(p.B, name)).Stop() // creates its table
	prepareCutover(p.B, text)

	turns := 0
	return medianSeconds(p.B, name, func() time.Duration {
		command := []string{"upgrade", "cutover", name, "--yes"}
		if turns%2 == 1 {
			command = []string{"upgrade", "rollback", name, "--confirm", name}
		}
		turns++
		if schema != "" {
			execAt(p.B, dsn(p.B, name), fmt.Sprint("delete from event where id = ", turns))
		}
		predicted := p.awaitPlan(command, name == "keyless")

		syscall.Sync()
		if schema == "" {
			defer startPgbench(p.B, pooledDSN(p.B, name, "libpq"))()
		}
		w := startPatientWriter(p.B, pooledDSN(p.B, name, "pgx"))
		time.Sleep(2 * time.Second)
		mustRun(p.B, command...)
		waitForWrites(p.B, w)
		pause := w.Report().LongestGap
		checkNoDataLoss(p.B, w)

		if predicted > 0 {
			fmt.Printf("    predicted %.1f s, took %.1f s\n", predicted, pause.Seconds())
			p.worstFactor = max(p.worstFactor, predicted/pause.Seconds(), pause.Seconds()/predicted)
		}
		return pause
	})
}

// awaitPlan returns the predicted pause in seconds, or 0 if this pgctl has none.
func (p *pauseBench) awaitPlan(command []string, mustCopy bool) (seconds float64) {
	var plan string
	for deadline := time.Now().Add(5 * time.Minute); ; time.Sleep(time.Second) { // slow rehearsals are far apart
		var err error
		plan, err = runCLI("", append(command, "--dry-run")...)
		rehearsed := err == nil && !strings.Contains(plan, "not known yet")
		if rehearsed && (!mustCopy || strings.Contains(plan, "is copied")) {
			break
		}
		if time.Now().After(deadline) {
			p.Fatal(plan)
		}
	}

	if match := regexp.MustCompile(`expected pause of a cutover is (\S+) s`).FindStringSubmatch(plan); match != nil {
		seconds, _ = strconv.ParseFloat(match[1], 64) // it is a number
	}
	return seconds
}

// prepareCutover begins an online upgrade to PostgreSQL 18, and waits until only its cutover is left.
func prepareCutover(b *testing.B, manifest string) {
	b.Helper()
	c := testbed.command("apply", "-f", "-", "--yes", "--timeout=15m")
	c.Stdin = strings.NewReader(atVersion(manifest, 18))
	if out, err := c.CombinedOutput(); !awaitsCutover(string(out), err) {
		b.Fatalf("apply: %v\n%s", err, out)
	}
}
