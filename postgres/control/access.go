package control

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/roles"
	"github.com/pgctl/pgctl/postgres/session"
)

// maxRepairRounds bounds EnsureAccess. One round creates a missing role or database and the next grants privileges.
const maxRepairRounds = 3

// EnsureAccess creates or repairs pgctl's own roles and database postgres, so that agents and members can connect.
// config.ReplicationRole gets password unless it has one of those tolerated. EnsureAccess returns the problems that it
// repaired, even if others remain, together with an error for each repair that failed. It does nothing on a standby.
//
// It commits locally, because no standby can acknowledge anything until the replication role works.
func (i *Instance) EnsureAccess(
	ctx context.Context, password string, tolerated ...string,
) (repaired []string, err error) {
	for range maxRepairRounds {
		var repairs []roles.Repair
		err = i.session(ctx, func(ctx context.Context, c *pgx.Conn) error {
			found, err := roles.CheckInternal(ctx, c, password, tolerated...)
			if err != nil || len(found) == 0 {
				return err
			}

			var standby bool
			err = c.QueryRow(ctx, "select pg_is_in_recovery()").Scan(&standby)
			if !standby {
				repairs = found
			}
			return err
		})
		if err != nil || len(repairs) == 0 {
			return repaired, err
		}

		var done []string
		done, err = i.repair(ctx, repairs)
		repaired = append(repaired, done...)
		if len(done) == 0 {
			break
		}
	}
	return repaired, err
}

// repair attempts each repair separately, so that one that fails does not hold up the others.
func (i *Instance) repair(ctx context.Context, repairs []roles.Repair) (done []string, err error) {
	execute := func(ctx context.Context, c *pgx.Conn) (failed error) {
		for _, r := range repairs {
			if _, err := c.Exec(ctx, r.SQL); err != nil {
				failed = errors.Join(failed, fmt.Errorf("%s, and the repair failed: %w", r.Problem, err))
			} else {
				done = append(done, r.Problem)
			}
		}
		return failed
	}

	conn, err := i.Open(ctx, "pgctl-agent", "postgres", session.Settings{
		"statement_timeout":        "0",
		"session_replication_role": "replica", // disables event triggers
	})
	if err != nil { // if both of the agent's roles are locked out, the established session is the only way in
		err = i.session(ctx, execute)
		return done, err
	}
	err = errors.Join(execute(ctx, conn), closeConn(conn))
	return done, err
}

// RolesVersion returns the current version of the roles and databases.
func (i *Instance) RolesVersion(ctx context.Context) (v roles.Version, err error) {
	err = i.session(ctx, func(ctx context.Context, c *pgx.Conn) (err error) {
		v, err = roles.ReadVersion(ctx, c)
		return err
	})
	return v, err
}

// IsLockedOut reports whether a connection failed because the agent's roles are not superusers that can log in.
// A rejection by pg_hba.conf has the same SQLSTATE, but comes from another routine.
func IsLockedOut(err error) bool {
	pgErr, ok := asPgError(err)
	return ok && (pgErr.Code == codeNoPrivilege ||
		(pgErr.Code == codeNoLogin && pgErr.Routine == "InitializeSessionUserId"))
}

// needsRescue reports whether a connection may have failed because of its role. That includes the connection limits
// that apply once it has lost SUPERUSER.
func needsRescue(err error) bool {
	pgErr, ok := asPgError(err)
	return ok && (pgErr.Code == codeNoLogin || pgErr.Code == codeNoPrivilege || session.IsTooManyConnections(err))
}

// UnlockAgent restores config.AgentRole on a stopped primary in single-user mode, which needs no role. It returns
// model.CodeConflict for a standby.
func (i *Instance) UnlockAgent(ctx context.Context) error {
	if i.Files().Exists(i.file(standbySignal)) {
		return model.Errorf(model.CodeConflict, "%s is a standby, whose roles cannot be changed", i.Name)
	}
	return i.ensureAgentRole(ctx, i.PGData())
}

// ensureAgentRole creates or unlocks config.AgentRole in the data directory dir, in which no server may be running.
func (i *Instance) ensureAgentRole(ctx context.Context, dir string) error {
	// The first statement fails if the role exists, which does not end the session.
	const script = "create role " + config.AgentRole + "\nalter role " + config.AgentRole + " superuser login\n"
	return i.runSingleUser(ctx, dir, script, "-c", "synchronous_commit=local",
		"-c", "default_transaction_read_only=off", "-c", "exit_on_error=off", "-c", "statement_timeout=0")
}
