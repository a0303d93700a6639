package dsn_test

import (
	"strings"
	"testing"
	"unicode"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/dsn"
	"github.com/pgctl/pgctl/model"
)

var hosts = []string{"10.0.0.1", "fd00::2"}

func TestChoiceOfAddress(t *testing.T) {
	one := []string{"10.0.0.200"}
	two := []string{"10.0.0.200", "10.0.1.200"}
	for _, test := range []struct {
		vips []string
		name string
		via  api.Via
		want string
	}{
		{nil, "", "", "10.0.0.1:5432,[fd00::2]:5432"},
		{one, "shop.db", "", "10.0.0.200:5432"},
		{two, "shop.db", "", "shop.db:5432"},
		{two, "", "", "10.0.0.1:5432,[fd00::2]:5432"},
		{two, "shop.db", api.ViaVIP, "10.0.0.200:5432,10.0.1.200:5432"},
		{one, "shop.db", api.ViaDNS, "shop.db:5432"},
	} {
		addresses := dsn.Addresses{VIPs: test.vips, Name: test.name, Hosts: hosts, Port: 5432}
		got, err := dsn.Build(addresses, api.DSNRequest{Via: test.via})
		if err != nil || !strings.HasPrefix(got.DSN, "postgresql://"+test.want+"/postgres?") {
			t.Errorf("%+v: got %s, %v", test, got.DSN, err)
		}
	}
}

func TestParameters(t *testing.T) {
	addresses := dsn.Addresses{VIPs: []string{"10.0.0.200"}, Name: "shop.db", Port: 5432}
	for want, request := range map[string]api.DSNRequest{
		"target_session_attrs=primary&sslmode=require&connect_timeout=3" +
			"&keepalives_idle=2&keepalives_interval=1&keepalives_count=3": {},
		"target_session_attrs=primary&sslmode=require&connect_timeout=3" +
			"&keepalives_idle=2&keepalives_interval=1&keepalives_count=3&tcp_user_timeout=3000": {Via: api.ViaDNS},
		"target_session_attrs=primary&sslmode=require&connect_timeout=3" +
			"&keepalives_idle=30&keepalives_interval=10&keepalives_count=3": {Via: api.ViaDNS, Bulk: true},
		"sslmode=require&connect_timeout=30": {Driver: api.DriverPgx, Pooler: true},
		"targetServerType=preferSecondary&sslmode=require&connectTimeout=3&tcpKeepAlive=true&user=a%20b": {
			Driver: api.DriverJDBC, Target: api.Target{User: "a b", Replica: true},
		},
		"sslmode=verify-full&sslrootcert=/a%26b/ca.pem&uselibpqcompat=true": {
			Driver: api.DriverNodePostgres, RootCert: "/a&b/ca.pem",
		},
	} {
		got, err := dsn.Build(addresses, request)
		if _, query, _ := strings.Cut(got.DSN, "?"); err != nil || query != want {
			t.Errorf("%+v: got %s, %v\nwant %s", request, query, err, want)
		}
	}
}

func TestErrors(t *testing.T) {
	for _, test := range []struct {
		request api.DSNRequest
		want    model.Code
	}{
		{api.DSNRequest{Driver: "odbc"}, model.CodeInvalid},
		{api.DSNRequest{Via: "proxy"}, model.CodeInvalid},
		{api.DSNRequest{Target: api.Target{User: "a\nhost=b"}}, model.CodeInvalid},
		{api.DSNRequest{Via: api.ViaVIP}, model.CodeRefused},
		{api.DSNRequest{Via: api.ViaDNS}, model.CodeRefused},
		{api.DSNRequest{}, model.CodeUnavailable},
	} {
		if _, err := dsn.Build(dsn.Addresses{}, test.request); model.CodeOf(err) != test.want {
			t.Errorf("%+v: got %v, want code %s", test.request, err, test.want)
		}
	}
}

// FuzzNames checks that a driver reads any user and database back from both formats.
func FuzzNames(f *testing.F) {
	f.Add("o'hara @x", `a b/c\?d=e&f+%`)
	f.Fuzz(func(t *testing.T, user, database string) {
		if user == "" || database == "" || strings.ContainsFunc(user+database, unicode.IsControl) || database[0] == '/' {
			t.Skip("defaulted, refused, or a leading slash, which pgx trims")
		}
		strs := dsn.HostLists(dsn.Addresses{Hosts: hosts, Port: 5432}, api.Target{User: user, Database: database})
		for _, text := range []string{strs.URI, strs.Keywords} {
			c, err := pgconn.ParseConfig(text)
			if err != nil || c.User != user || c.Database != database || c.Fallbacks[0].Host != hosts[1] {
				t.Errorf("%s: got %+v, %v", text, c, err)
			}
		}
	})
}
