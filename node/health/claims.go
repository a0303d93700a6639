package health

import (
	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/approval"
)

// checkClaims reports a host that declares more about itself than an admin has approved.
func checkClaims(host *model.Host) []api.Problem {
	p := api.Problem{Level: api.LevelWarning, Host: host.Name}
	switch excess := approval.Excess(*host); {
	case host.Unapproved:
		p.Code = codeHostUnapproved
		p.Message = "host " + host.Name + " gets no instances and no vote"
		p.Reason = "no admin has approved it yet"
		p.Hint = "run pgctl up, or pgctl host approve " + host.Name
	case excess != "":
		p.Code = codeHostClaimIgnored
		p.Message = "host " + host.Name + " declares " + excess
		p.Reason = "no admin has approved that, so it has no effect"
		p.Hint = "pgctl up makes the host match the host list; to accept the claim, run pgctl host approve " + host.Name
	default:
		return nil
	}
	return []api.Problem{p}
}
