package hba

import (
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/model"
)

var (
	connectionTypes = []string{"local", "host", "hostssl", "hostnossl", "hostgssenc", "hostnogssenc"}
	// methods are those that PostgreSQL can have on Linux.
	methods = []string{
		"trust", "reject", "scram-sha-256", "md5", "password", "gss", "ident", "peer", "pam", "ldap",
		"radius", "cert", "oauth",
	}
	hostName = regexp.MustCompile(`^\.?[A-Za-z0-9]([-._A-Za-z0-9]*[A-Za-z0-9])?$`)
)

// A Rule is a line of pg_hba.conf. The zero value stands for a blank line or a comment, and matches no client.
type Rule struct {
	Type      string // such as local or hostssl
	Databases Field
	Roles     Field
	Address   Token  // a CIDR block, an IP address, a host name or a keyword; empty for the type local
	Mask      Token  // set only after an IP address
	Method    string // such as scram-sha-256 or reject
	Options   []Token
}

// Parse parses a user's line. It fails like [SplitUntrusted], and with CodeInvalid if a field is missing or malformed.
// The message lacks a subject, as in "is incomplete", and quotes no secret.
//
// Parse leaves to PostgreSQL what depends on its build or version: regular expressions, and which types and options
// go with a method.
func Parse(line string) (Rule, error) {
	record, err := SplitUntrusted(line)
	if err != nil || len(record) == 0 {
		return Rule{}, err
	}

	var r Rule
	r.Type, err = oneOf(connectionTypes, "connection type", record[0])
	if err != nil {
		return Rule{}, err
	}

	const addressAt = 3
	methodAt := addressAt
	if r.Type != "local" {
		methodAt++
		if len(record) > addressAt && record[addressAt][0].ip().IsValid() {
			methodAt++ // a mask follows
		}
	}
	if len(record) <= methodAt {
		return Rule{}, model.Errorf(model.CodeInvalid, "is incomplete").
			WithHint("TYPE DATABASE USER ADDRESS METHOD, without ADDRESS for local")
	}

	r.Databases = record[1]
	r.Roles = record[2]
	if err := r.setAddress(record[addressAt:methodAt]); err != nil {
		return Rule{}, err
	}
	r.Method, err = oneOf(methods, "method", record[methodAt])
	if err != nil {
		return Rule{}, err
	}

	r.Options = slices.Concat(record[methodAt+1:]...)
	for _, option := range r.Options {
		if _, _, ok := option.Option(); !ok {
			return Rule{}, model.Errorf(model.CodeInvalid, "has an authentication option that is not NAME=VALUE")
		}
	}
	return r, nil
}

// setAddress takes the fields between the roles and the method: none, an address, or an IP address and its mask.
func (r *Rule) setAddress(fields []Field) error {
	if len(fields) == 0 {
		return nil
	}

	r.Address = fields[0][0]
	if len(fields) > 1 {
		r.Mask = fields[1][0]
		if len(fields[1]) > 1 || r.Mask.ip().BitLen() != r.Address.ip().BitLen() {
			return isNot(fields[1], "a mask for that address").WithHint("write a network such as 10.0.0.0/8")
		}
	}

	_, _, isNetwork := r.network()
	if len(fields[0]) > 1 || (!isNetwork && !hostName.MatchString(r.Address.Text())) {
		return isNot(fields[0], "an address").
			WithHint("a network such as 10.0.0.0/8, all, samehost, samenet or a host name")
	}
	return nil
}

// oneOf returns the text of a field that must be a single known word.
func oneOf(known []string, what string, f Field) (string, error) {
	word := f[0].Text()
	if len(f) > 1 || !slices.Contains(known, word) {
		return "", isNot(f, "a "+what).WithHint("valid values: %s", strings.Join(known, ", ")).Suggest(word, known)
	}
	return word, nil
}

// isNot redacts the field, because an option takes its place in a line that lacks one.
func isNot(f Field, what string) *model.Error {
	return model.Errorf(model.CodeInvalid, "%.64q is not %s", redact.Text(Token(f.String()).Text()), what)
}

// ip returns the zero value unless the token is an IP address.
func (t Token) ip() netip.Addr {
	address, _ := netip.ParseAddr(t.Text())
	return address
}

// network returns the rule's IP address and a mask of the same length, which need not be contiguous. It returns false
// for a host name or a keyword.
func (r Rule) network() (base netip.Addr, mask net.IPMask, ok bool) {
	if prefix, err := netip.ParsePrefix(r.Address.Text()); err == nil {
		return prefix.Addr(), net.CIDRMask(prefix.Bits(), prefix.Addr().BitLen()), true
	}
	return r.Address.ip(), r.Mask.ip().AsSlice(), r.Mask != ""
}

// Option returns the value of an authentication option. If the rule repeats the option, the last value counts.
func (r Rule) Option(name string) (value string, found bool) {
	for _, option := range slices.Backward(r.Options) {
		if key, value, _ := option.Option(); key == name {
			return value, true
		}
	}
	return "", false
}

// String returns the rule as a line without a line break. It does not redact secrets.
func (r Rule) String() string {
	words := []string{r.Type, r.Databases.String(), r.Roles.String(), string(r.Address), string(r.Mask), r.Method}
	for _, option := range r.Options {
		words = append(words, string(option))
	}
	return strings.Join(slices.DeleteFunc(words, func(word string) bool { return word == "" }), " ")
}
