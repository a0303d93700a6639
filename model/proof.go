package model

// ServerProof is how a server shows that it belongs to a cluster, before a client gives it a password.
type ServerProof string

// The values of ServerProof, the strongest first. The last two are also libpq's values of sslmode.
const (
	// ProofBinding is SCRAM with channel_binding=require: the other end of this TLS connection has the role's verifier.
	// No certificate proves as much, since those of all clusters on a host name the host's address.
	ProofBinding ServerProof = "channel-binding"
	// ProofAddress is a certificate of pgctl's CA for the address that the client has connected to.
	ProofAddress ServerProof = "verify-full"
	// ProofIssuer is any certificate of a trusted root. A cluster's own certificate need not name its hosts.
	ProofIssuer ServerProof = "verify-ca"
)

// ServerProof returns what pgctl demands of the cluster's servers when it logs in at a host's address. canBind tells
// whether the client has channel binding and the login is sure to use SCRAM, as those of pgctl's own roles are.
func (s ClusterSpec) ServerProof(canBind bool) ServerProof {
	switch {
	case canBind:
		return ProofBinding
	case s.HasOwnCertificate():
		return ProofIssuer
	}
	return ProofAddress
}
