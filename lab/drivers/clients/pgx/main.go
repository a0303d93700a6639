// Command pgx is the pgx client of package drivers.
package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sys/unix"
)

func main() {
	for {
		fmt.Fprintln(os.Stderr, session(context.Background(), os.Getenv("DSN"), os.Getenv("STATEMENT")))
		time.Sleep(50 * time.Millisecond)
	}
}

func session(ctx context.Context, dsn, statement string) error {
	config, err := pgx.ParseConfig(dsn)
	if err != nil {
		return err
	}
	config.DialFunc = (&net.Dialer{
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 2 * time.Second, Interval: time.Second, Count: 3},
		Control: func(_, _ string, c syscall.RawConn) error {
			return c.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_TCP, unix.TCP_USER_TIMEOUT, 3000) })
		},
	}).DialContext

	conn, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)

	for {
		var id string
		if err := conn.QueryRow(ctx, statement).Scan(&id); err != nil {
			return err
		}
		fmt.Println(id)
	}
}
