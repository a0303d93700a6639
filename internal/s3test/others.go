package s3test

import (
	"fmt"
	"os/exec"
	"testing"

	"github.com/minio/minio-go/v7"
)

// StartVersionedMinIO is like Start for MinIO, with a bucket that keeps old versions.
func StartVersionedMinIO(t testing.TB) (endpoint string) {
	t.Helper()
	address := fmt.Sprint("127.0.0.1:", freePorts(t, 1)[0])
	cmd := exec.Command(findBinary(t, "minio", "minio"), "server", "--address", address, "--certs-dir=certs", "data")
	cmd.Env = append(cmd.Environ(), "MINIO_ROOT_USER="+AccessID, "MINIO_ROOT_PASSWORD="+AccessKey,
		"MINIO_BROWSER=off", "MINIO_UPDATE=off")
	return serve(t, cmd, t.TempDir(), address, minio.MakeBucketOptions{ObjectLocking: true})
}

// StartRclone is like Start for rclone serve s3.
func StartRclone(t testing.TB) (endpoint string) {
	t.Helper()
	address := fmt.Sprint("127.0.0.1:", freePorts(t, 1)[0])
	cmd := exec.Command(findBinary(t, "rclone", "rclone"), "serve", "s3", "--config=", "--addr", address,
		"--auth-key", AccessID+","+AccessKey, ".")
	return serve(t, cmd, t.TempDir(), address, minio.MakeBucketOptions{})
}
