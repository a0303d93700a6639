package wait

import (
	"context"
	"time"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
)

// BackupTask waits until a task has ended, or ctx is done, and passes each change of its progress to onProgress. It
// fails if the task does. It outlasts an outage of the API.
func BackupTask(
	ctx context.Context, c *client.Client, name string, task model.BackupTask, onProgress func(model.BackupTask),
) (model.BackupTask, error) {
	for clock.Sleep(ctx, 250*time.Millisecond) == nil {
		out, err := c.Backups(ctx, name, client.ReadOptions{})
		switch last := out.Last(task.Action); {
		case model.CodeOf(err) == model.CodeUnavailable || ctx.Err() != nil:
		case err != nil:
			return task, err
		case last.ID >= task.ID && last.Error != "":
			return last, model.Errorf(model.CodeInternal, "failed to %s of %s: %s", task.Action.Describe(), name, last.Error)
		case last.ID >= task.ID:
			return last, nil
		case out.Task != nil && out.Task.ID == task.ID && out.Task.Progress != task.Progress:
			task = *out.Task
			onProgress(task)
		}
	}
	return task, ctx.Err()
}
