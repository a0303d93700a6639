package scenario

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/api/client"
)

// clientsDir is where scripts/install-lab unpacks the JDBC driver.
const clientsDir = "/var/cache/pgctl-lab/clients"

//go:embed Rows.java
var jdbcClientSource []byte

// losePrimaryWithJDBC powers off the primary while a JDBC client is writing.
func losePrimaryWithJDBC(ctx context.Context, r *run) error {
	if _, err := r.sql(ctx, r.before.primary, "drop table if exists jdbc_rows", "create table jdbc_rows (id bigint)",
		"alter table jdbc_rows owner to "+user); err != nil {
		return err
	}
	binary := filepath.Join(r.dir, "Rows.java")
	password, err1 := r.api.Password(ctx, r.cluster, user)
	endpoints, err2 := r.api.Endpoints(ctx, r.cluster, api.Target{User: user, Database: database}, client.ReadOptions{})
	if err := errors.Join(err1, err2, os.WriteFile(binary, jdbcClientSource, 0o644)); err != nil {
		return err
	}
	running, cancel := context.WithCancel(ctx)
	defer cancel()
	java := r.Lab.ClientCommand(running, "java", "-cp", clientsDir+"/usr/share/java/postgresql.jar", binary,
		endpoints.ReadWrite.JDBC+"&socketTimeout=3", user, password.Password)
	var output strings.Builder
	java.Stdout, java.Stderr = &output, &output
	stdin, err := java.StdinPipe()
	if err == nil {
		err = java.Start()
	}
	if err != nil {
		return err
	}
	for _, next := range []fault{waitForJDBCWrites, losePrimary, waitForJDBCWrites} {
		if err == nil {
			err = next(ctx, r)
		}
	}
	if err != nil {
		cancel()
	} else {
		_, err = fmt.Fprintln(stdin)
	}
	err = errors.Join(err, java.Wait())
	r.logf("JDBC: %s", output.String())
	return err
}

// waitForJDBCWrites waits until the JDBC client has inserted more rows.
func waitForJDBCWrites(ctx context.Context, r *run) error {
	from := -1
	return r.poll(ctx, "JDBC writes", func(ctx context.Context) error {
		now, err := r.observe(ctx)
		if err != nil {
			return err
		}
		text, err := r.sql(ctx, now.primary, "select count(*) from jdbc_rows")
		if err != nil {
			return err
		}
		n, err := strconv.Atoi(text)
		if from < 0 {
			from = n
		}
		if err == nil && n-from < harness.ProgressRows {
			err = fmt.Errorf("%d rows", n-from)
		}
		return err
	})
}
