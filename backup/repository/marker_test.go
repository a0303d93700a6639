package repository

import (
	"errors"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/pgctl/pgctl/internal/s3test"
	"github.com/pgctl/pgctl/model"
)

func TestMarkerInDirectory(t *testing.T) {
	access := Access{URL: t.TempDir()}
	checkMarker(t, access)

	access.ID = "THIRD"
	check(t, os.Chmod(access.URL, 0o755))
	if (Mark{Access: access, OnlyShared: true}).Run(t.Context(), nil) == nil {
		t.Error("a directory that is not shared was marked")
	}
	access.URL += "/unmounted"
	if (Mark{Access: access}).Run(t.Context(), nil) == nil || must(FindMarker(t.Context(), access)) != "absent" {
		t.Error("a missing directory was created, or is not reported")
	}
}

func TestMarkerInBucket(t *testing.T) {
	access := Access{Endpoint: s3test.Start(t), AccessID: s3test.AccessID, AccessKey: s3test.AccessKey}
	for _, prefix := range []string{"", "/marked/prod"} {
		access.URL = "s3://" + s3test.Bucket + prefix
		checkMarker(t, access)
	}
	checkDeniedMarker(t, access)
}

// checkDeniedMarker uses a marked repository under a policy that admits only the directories of clusters.
func checkDeniedMarker(t *testing.T, access Access) {
	service := httputil.NewSingleHostReverseProxy(must(url.Parse(access.Endpoint)))
	policy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, markerPrefix) {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		service.ServeHTTP(w, r)
	}))
	defer policy.Close()
	access.Endpoint = policy.URL

	if _, err := Probe(t.Context(), access, "marked"); err == nil || !strings.Contains(err.Error(), markerPrefix+"*") {
		t.Errorf("Probe: %v", err)
	}

	access.ID = "FIRST"
	r := must(Open(access, "marked/1"))
	for _, err := range []error{r.write("a/unchecked", nil), r.Delete("a/kept")} {
		if err == nil || !strings.Contains(err.Error(), markerPrefix+access.ID) {
			t.Errorf("a change without the check: %v", err)
		}
	}
}

// checkMarker fills a repository, and then takes it for another one.
func checkMarker(t *testing.T, access Access) {
	access.ID = "FIRST"
	access.Identities = must(age.GenerateX25519Identity()).String()
	for range 2 {
		check(t, Mark{Access: access}.Run(t.Context(), nil))
	}
	right := must(Open(access, "marked/1"))
	check(t, right.write("a/kept", nil))
	if _, err := right.Get("a/new"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a file that the repository lacks: %v", err)
	}

	access.ID = "SECOND"
	wrong := must(Open(access, "marked/1"))
	failures := map[string]error{
		"write":    wrong.write("a/new", nil),
		"pack":     wrong.putPack(&pack{packID: packID{"x", 0}}, []byte("frames")),
		"delete":   wrong.Delete("a/kept"),
		"snapshot": Snapshot{Access: access, Installation: "prod"}.save(time.Now()),
	}
	_, failures["missing file"] = wrong.Get("a/new")
	_, failures["catalog"] = wrong.catalog()
	_, failures["check"] = wrong.check(Check{}, nil)
	_, failures["expiry of a series"] = Deletion{Access: access, Path: "marked/2"}.apply()
	for what, err := range failures {
		if !errors.Is(err, model.ErrWrongRepository) || errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s in %s: error = %v", what, access.URL, err)
		}
	}
	if names := must(right.List("a")); !slices.Equal(names, []string{"kept"}) {
		t.Errorf("the files have changed to %v", names)
	}

	check(t, Mark{Access: access}.Run(t.Context(), nil))
	check(t, wrong.write("a/new", nil))
}
