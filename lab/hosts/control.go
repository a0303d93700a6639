package hosts

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"
)

const (
	controlSocket  = "router.sock"
	controlTimeout = 5 * time.Second
)

// request is a command for the router. The response is a JSON string: an error message, or empty on success.
type request struct {
	Action  string        `json:"do"`             // ask, reset, delay, lose, cut, hold, release
	Host    netip.Addr    `json:"host,omitzero"`  // for hold and release
	From    string        `json:"from,omitempty"` // source data center
	To      string        `json:"to,omitempty"`   // destination data center
	Delay   time.Duration `json:"delay,omitempty"`
	Jitter  time.Duration `json:"jitter,omitempty"`
	Percent float64       `json:"percent,omitempty"`
}

// serve handles requests on a Unix socket until the returned listener is closed.
func (r *router) serve(path string) (net.Listener, error) {
	_ = os.Remove(path) // stale socket of a killed router
	socket, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}

	go func() {
		for {
			conn, err := socket.Accept()
			if err != nil {
				return
			}
			go r.handle(conn)
		}
	}()
	return socket, nil
}

func (r *router) handle(conn net.Conn) {
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(controlTimeout))

	var req request
	err := json.NewDecoder(conn).Decode(&req)
	if err == nil {
		err = r.apply(req)
	}

	text := ""
	if err != nil {
		text = err.Error()
	}
	_ = json.NewEncoder(conn).Encode(text) // fails only if the caller is gone
}

// apply executes a request. Packets in flight keep their delivery time unless their link is cut.
func (r *router) apply(req request) error {
	var change func(*linkFaults)
	switch req.Action {
	case "ask":
		return nil
	case "reset":
		r.change(func(l *linkFaults) { *l = linkFaults{} })
		return nil
	case "hold":
		r.held.hold(req.Host)
		return nil
	case "release":
		r.held.release(req.Host)
		return nil
	case "lose":
		r.change(func(l *linkFaults) { l.loss = req.Percent })
		return nil
	case "delay":
		change = func(l *linkFaults) {
			l.delay = req.Delay
			l.jitter = req.Jitter
		}
	case "cut":
		change = func(l *linkFaults) { l.cut = true }
	default:
		return fmt.Errorf("unknown router action %q", req.Action)
	}

	from := slices.Index(r.sites, req.From)
	to := slices.Index(r.sites, req.To)
	if from < 0 || to < 0 || from == to {
		return fmt.Errorf("no link from %q to %q; the data centers are %v", req.From, req.To, r.sites)
	}
	r.lines[from][to].change(change)
	return nil
}

func (r *router) change(update func(*linkFaults)) {
	for _, row := range r.lines {
		for _, l := range row {
			l.change(update)
		}
	}
}

func (l *line) change(update func(*linkFaults)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	update(&l.faults)
}

// callRouter sends a request to the router and waits for the result.
func (l *Lab) callRouter(ctx context.Context, req request) error {
	ctx, cancel := context.WithTimeout(ctx, controlTimeout)
	defer cancel()

	conn, err := (&net.Dialer{}).DialContext(ctx, "unix", l.file(controlSocket))
	if err != nil {
		return fmt.Errorf("connect to router: %w", err)
	}
	defer conn.Close()
	deadline, _ := ctx.Deadline()
	if err := conn.SetDeadline(deadline); err != nil {
		return err
	}

	var failure string
	if err := errors.Join(json.NewEncoder(conn).Encode(req), json.NewDecoder(conn).Decode(&failure)); err != nil {
		return err
	}
	if failure != "" {
		return errors.New(failure)
	}
	return nil
}
