package process

import (
	"context"
	"io"
	"reflect"
)

// JobsCommand is the hidden command of this program that has a subcommand for each child job.
const JobsCommand = "job"

// JobCommand returns the arguments with which this program serves the child job of that name.
func JobCommand(name string) []string { return []string{JobsCommand, name} }

// Handler is the child's side of one kind of job.
type Handler struct {
	Name    string
	Request reflect.Type
	// Serve is ServeChild with the job's work.
	Serve func(ctx context.Context, argument string, input io.Reader, output io.Writer) bool
}

// Handle returns the handler that does work. command is a result of JobCommand.
func Handle[Request, Update any](command []string, work Work[Request, Update]) Handler {
	return Handler{
		Name:    command[len(command)-1],
		Request: reflect.TypeFor[Request](),
		Serve: func(ctx context.Context, argument string, input io.Reader, output io.Writer) bool {
			return ServeChild(ctx, argument, input, output, work)
		},
	}
}
