// Command pgx is the waiting pgx client of package drivers.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"runtime"
	"time"

	"github.com/jackc/pgx/v5"
)

func main() {
	ctx := context.Background()
	pooled := open(ctx)
	listener := open(ctx)
	querier := open(ctx)
	if _, err := listener.Exec(ctx, "LISTEN jobs"); err != nil {
		log.Fatal(err)
	}
	fmt.Println("waiting")

	_, err := querier.Exec(ctx, "SELECT pg_sleep(3600)")
	log.Print(err)
	_, err = listener.WaitForNotification(ctx)
	log.Print(err)

	fmt.Println("freed")
	time.Sleep(time.Hour)
	runtime.KeepAlive(pooled)
}

func open(ctx context.Context) *pgx.Conn {
	conn, err := pgx.Connect(ctx, os.Getenv("DSN"))
	if err != nil {
		log.Fatal(err)
	}
	return conn
}
