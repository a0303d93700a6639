package identity

import (
	"context"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/provision/pki"
	"github.com/pgctl/pgctl/raftstore"
)

// lastingValidity is beyond that of any CA, which then sets the end.
const lastingValidity = 100 * 365 * 24 * time.Hour

// LastingCertificate returns a new chain and key, in PEM, for a local instance whose cluster is being released. Nobody
// will renew them, so they last as long as the CA. Both are nil if the servers have no intermediate CA. If no server
// signs, it returns the error of the last.
func LastingCertificate(
	ctx context.Context, state *raftstore.State, peers *peer.Client, instance string,
) (chain, key []byte, err error) {
	private, public, err := pki.NewKeyForSigning()
	if err != nil {
		return nil, nil, err
	}

	request := instanceCertificateRequest{Instance: instance, PublicKey: public, Lasting: true}
	err = model.Errorf(model.CodeUnavailable, "no Raft server is known")
	for host := range state.Hosts() {
		if host.Server && err != nil {
			limited, cancel := context.WithTimeout(ctx, postgresCertTimeout)
			err = peers.Call(limited, host.API, methodInstanceCertificate, request, &chain)
			cancel()
		}
		if model.CodeOf(err) == model.CodeNotFound {
			return nil, nil, nil
		}
	}
	if err != nil {
		return nil, nil, err
	}

	key, err = private.PEM()
	return chain, key, err
}
