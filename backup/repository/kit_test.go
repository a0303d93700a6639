package repository

import (
	"bytes"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/pgctl/pgctl/model"
)

func exampleKit() Kit {
	return Kit{
		Installation: "prod-1", SecretKey: "the secret key", Hosts: []string{"db-1 10.0.0.11"},
		Snapshots:    Access{URL: "s3://backups", AccessID: "id", AccessKey: "the S3 key", Identities: "the snapshot key"},
		Repositories: []Access{{URL: "/mnt/backups"}}, Files: map[string][]byte{"hosts.yaml": []byte("hosts: []")},
	}
}

func TestKitFile(t *testing.T) {
	key, _ := age.GenerateX25519Identity()
	other, _ := age.GenerateX25519Identity()
	phrase, _ := age.NewScryptRecipient("correct horse")
	phrase.SetWorkFactor(2)
	answer := func(text string) func() (string, error) { return func() (string, error) { return text, nil } }
	byKey := filepath.Join(t.TempDir(), "kit")
	byPhrase := filepath.Join(t.TempDir(), "kit")
	for path, to := range map[string]age.Recipient{byKey: key.Recipient(), byPhrase: phrase} {
		if err := WriteKit(path, exampleKit(), to); err != nil {
			t.Fatal(err)
		}
		if err := WriteKit(path, Kit{}, to); model.CodeOf(err) != model.CodeConflict {
			t.Errorf("writing over a kit: %v", err)
		}
	}
	if k, err := ReadKit(byKey, key.String(), nil); err != nil || !reflect.DeepEqual(k, exampleKit()) {
		t.Errorf("with the key: %+v, %v", k, err)
	}
	if k, err := ReadKit(byPhrase, "", answer("correct horse")); err != nil || !reflect.DeepEqual(k, exampleKit()) {
		t.Errorf("with the passphrase: %+v, %v", k, err)
	}
	if _, err := ReadKit(byKey, other.String(), nil); model.CodeOf(err) != model.CodeUnauthorized {
		t.Errorf("with another key: %v", err)
	}
	if _, err := ReadKit(byPhrase, "", answer("wrong")); model.CodeOf(err) != model.CodeUnauthorized {
		t.Errorf("with another passphrase: %v", err)
	}
	sealed, _ := os.ReadFile(byKey)
	for name, content := range map[string][]byte{"cut short": sealed[:len(sealed)-1], "a key": []byte(key.String())} {
		if err := os.WriteFile(byKey, content, 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := ReadKit(byKey, key.String(), nil)
		if model.CodeOf(err) != model.CodeInvalid || strings.Contains(err.Error(), "AGE-SECRET") {
			t.Errorf("a file that is %s: %v", name, err)
		}
	}
}

func FuzzUnpackKit(f *testing.F) {
	var valid bytes.Buffer
	if err := exampleKit().pack(&valid); err != nil {
		f.Fatal(err)
	}
	f.Add(valid.Bytes())
	f.Fuzz(func(t *testing.T, data []byte) {
		k, _ := unpackKit(bytes.NewReader(data))
		for name := range k.Files {
			if !filepath.IsLocal(name) {
				t.Errorf("the kit has a file named %q", name)
			}
		}
	})
}
