package model

import "testing"

func TestAllowList(t *testing.T) {
	l := AllowList{
		Addresses: []string{"10.0.1.32/28"}, Directories: []string{"/backups/acme/"},
		Servers: []string{"10.9.0.0/16", "*.example.com:443", "Legacy", "[fd00::1]:5432"},
	}
	if err := l.Validate(); err != nil {
		t.Fatal(err)
	}
	for kind, cases := range map[ReferenceKind]map[string]bool{
		AddressReference: {"10.0.1.40": true, "10.0.1.48": false, "10.9.0.1": false, "": false},
		DirectoryReference: {
			"/backups/acme": true, "/backups/acme/a": true, "/backups/acme2": false, "/backups/acme/../b": false, "/": false,
		},
		ServerReference: {
			"10.9.3.4:5432": true, "s3.example.com:443": true, "legacy:5432": true, "[fd00::1]:5432": true,
			"s3.example.com:80": false, "badexample.com:443": false, "127.0.0.1:443": false, "[fd00::1]:22": false, "": false,
		},
	} {
		for value, want := range cases {
			r := Reference{Kind: kind, Value: value}
			if l.Includes(r) != want || (AllowList{}).Includes(r) {
				t.Errorf("%s %q: want %t", kind, value, want)
			}
		}
	}
	if r := ServerOf("https://legacy@other.example.org/a", ""); r.Value != "other.example.org:443" {
		t.Errorf("the server of a URL with a user: %q", r.Value)
	}
	for _, bad := range []AllowList{
		{Addresses: []string{"10.0.0.1"}},
		{Directories: []string{"backups"}},
		{Servers: []string{"https://a"}},
		{Servers: []string{"a:99999"}},
		{Servers: []string{"*a"}},
	} {
		if bad.Validate() == nil {
			t.Errorf("%+v is valid", bad)
		}
	}
}
