package pamoauth

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// Identity is what a valid token proves.
type Identity struct {
	Name    string
	Expires time.Time
}

// claims are the members of a JSON object that describes a token.
type claims map[string]any

// parseClaims parses a JSON object. It is stricter than json.Unmarshal, which repairs invalid UTF-8 and lets the last
// of two equal keys win.
func parseClaims(text []byte) (claims, error) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	if first, _ := decoder.Token(); first != json.Delim('{') || !utf8.Valid(text) || !json.Valid(text) {
		return nil, errors.New("not a JSON object")
	}

	all := claims{}
	for decoder.More() {
		token, err := decoder.Token()
		var value any
		if err != nil || decoder.Decode(&value) != nil {
			return nil, errors.New("not a JSON object")
		}
		key, _ := token.(string)
		if _, repeated := all[key]; repeated {
			return nil, fmt.Errorf("key %.60q appears twice", key)
		}
		all[key] = value
	}
	return all, nil
}

// text returns a claim, or "" if it is not a string.
func (c claims) text(name string) string {
	value, _ := c[name].(string)
	return value
}

// seconds returns a numeric claim as a duration, or 0 if it is missing, negative or not a number.
func (c claims) seconds(name string) time.Duration {
	const limit = 1 << 33 // keeps the result from overflowing
	number, _ := c[name].(float64)
	return time.Duration(min(max(number, 0), limit) * float64(time.Second))
}

// hasAudience reports whether aud, which is a string or a list, contains audience.
func (c claims) hasAudience(audience string) bool {
	list, _ := c["aud"].([]any)
	return c["aud"] == audience || slices.Contains(list, any(audience))
}

// policy tells which claims name the user and restrict who may log in. Values must be strings and equal byte for byte.
type policy struct {
	usernameClaim string
	required      map[string]string
}

func (p policy) identify(c claims, expires, now time.Time) (Identity, error) {
	if !expires.After(now) {
		return Identity{}, refused("the token has expired or has no expiry")
	}
	for _, claim := range slices.Sorted(maps.Keys(p.required)) {
		if c[claim] != p.required[claim] {
			return Identity{}, refused("claim %s of the token is not %q", claim, p.required[claim])
		}
	}
	if c["cnf"] != nil {
		return Identity{}, refused("the token is bound to a key and is not valid as a bearer token")
	}
	if p.usernameClaim == "email" && c["email_verified"] != true {
		return Identity{}, refused("the token's email address is not verified")
	}

	// Unpaired surrogates all decode to RuneError, which would make different names equal.
	name := c.text(p.usernameClaim)
	if name == "" || strings.ContainsFunc(name, unicode.IsControl) || strings.ContainsRune(name, utf8.RuneError) {
		return Identity{}, refused("claim %s of the token is missing or is not a user name", p.usernameClaim)
	}
	return Identity{Name: name, Expires: expires}, nil
}

// isBearerToken reports whether text has the syntax b64token of RFC 6750, section 2.1, and a letter or digit. The
// latter excludes "..", which has a meaning in a URL.
func isBearerToken(text string) bool {
	alphanumeric := false
	for _, c := range []byte(strings.TrimRight(text, "=")) {
		if ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || ('0' <= c && c <= '9') {
			alphanumeric = true
		} else if strings.IndexByte("-._~+/", c) < 0 {
			return false
		}
	}
	return alphanumeric && len(text) <= maxTokenSize
}
