package manifest

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
)

func TestBackupVariables(t *testing.T) {
	const env = `  env:
    - {name: WAL_S3_BUCKET, value: backups}
    - {name: AWS_ENDPOINT, value: "https://s3.example.com"}
    - {name: AWS_ACCESS_KEY_ID, valueFrom: {secretKeyRef: {name: s3, key: AWS_ACCESS_KEY_ID}}}
    - {name: BACKUP_SCHEDULE, value: "30 2 * * *"}
    - {name: BACKUP_NUM_TO_RETAIN, value: "5"}
`
	want := model.Backup{
		Repository: model.Repository{URL: "s3://backups/pgctl", Endpoint: "https://s3.example.com", CredentialsSecret: "s3"},
		Schedule:   "30 2 * * *", Keep: 5,
	}
	parsed, err := Parse("x.yaml", []byte(minimalManifest+env), Options{})
	if err != nil || parsed[0].Cluster.Spec.Backup != want {
		t.Errorf("Parse = %+v, %v", parsed, err)
	}
	for text, problem := range map[string]string{
		env + "  pgctl: {backup: {keep: 1}}\n":                       "use only one of them",
		env + "    - {name: AWS_SECRET_ACCESS_KEY, value: hush}\n":   "must come from the key of that name",
		"  pgctl: {backup: {schedule: '0 0 30 2 *'}}\n":              "must be a cron expression",
		"  pgctl: {backup: {repository: 's3://backups/../other'}}\n": "must be none, s3://",
		"  pgctl: {backup: {endpoint: 'https://id:hush@example'}}\n": "must be https://",
		"  clone: {cluster: a, timestamp: '2026-12-25T14:30:00'}\n":  "is not a time with a zone",
		"  clone: {timestamp: 2026-12-25T14:30:00Z}\n":               "spec.clone.cluster: is required",
	} {
		_, err := Parse("x.yaml", []byte(minimalManifest+text), Options{})
		if err == nil || !strings.Contains(err.Error(), problem) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%s: got %v, want %q", text, err, problem)
		}
	}
}
