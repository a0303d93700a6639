package applications

import (
	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
)

var (
	codePasswordsHeld = problems.Declare("passwords-held",
		"A restored store has other passwords than PostgreSQL, which keeps its own.")
	codeRightsHeld = problems.Declare("rights-held",
		"A restored store declares rights that roles do not have, and do not get.")
)

// checkHeld reports what the primary does not take from a store that has gone back in time.
func checkHeld(h *health.Check) {
	if h.Unreachable(h.Leadership.Primary) {
		return
	}

	report := func(code model.ProblemCode, message, reason, hint string) {
		h.Add(api.Problem{
			Code:          code,
			Level:         api.LevelDegraded,
			Concern:       api.ConcernOther,
			NeedsOperator: true,
			Message:       message,
			Reason:        "pgctl's state was restored, and " + reason,
			Hint:          hint,
		})
	}

	live := h.LiveOf(h.Leadership.Primary)
	if live.HeldPasswords != "" {
		report(codePasswordsHeld, "the stored password is not in effect for: "+live.HeldPasswords,
			"may have a password from before a rotation",
			"make a new one with pgctl role rotate "+h.Cluster.Name+" ROLE, or store the one in use; "+
				"see pgctl explain guides/passwords")
	}
	if live.HeldRights != "" {
		report(codeRightsHeld, "declared rights are not in effect for: "+live.HeldRights,
			"may declare a login, attribute, membership or database that was taken away since",
			"apply the current manifest; "+applyCommand(h.Cluster)+" grants the rights if it changes nothing else")
	}
}

// applyCommand returns the command with which a person applies the manifest of c.
func applyCommand(c *model.Cluster) string {
	if c.Source != model.Manual {
		return "pgctl apply --keep-source"
	}
	return "pgctl apply"
}
