package foreign

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
)

// Patroni is one member's Patroni, with its local configuration. It stays usable after the process has ended. Its JSON
// form holds passwords.
type Patroni struct {
	Process
	ConfigPath string `json:"configPath"` // a file or directory; empty if all is in the environment

	Scope   string `json:"scope"`
	Name    string `json:"name"`
	DataDir string `json:"dataDir"`
	API     API    `json:"api"`

	Superuser string `json:"superuser"`
	Password  string `json:"password"`

	Citus     bool `json:"citus"`
	Callbacks bool `json:"callbacks"` // it runs scripts when its role changes
}

// FindPatroni returns the user's running Patroni that manages a data directory, or model.CodeNotFound. It fails
// otherwise if the user runs a Patroni whose configuration is unreadable, since that may be the one.
func (u User) FindPatroni(dataDir string) (*Patroni, error) {
	all, err := u.Patronis()
	for _, p := range all {
		if u.Files().SameFile(p.DataDir, dataDir) {
			return p, nil
		}
	}
	if err != nil {
		return nil, err
	}
	return nil, model.Errorf(model.CodeNotFound, "no running Patroni manages %s", dataDir)
}

// Patronis returns all that the user runs on this host for a data directory of its own. The error describes those whose
// configuration is unreadable; the others are returned with it.
func (u User) Patronis() (all []*Patroni, problems error) {
	processes, problems := u.Processes("patroni", "patroni.py")
	for _, process := range processes {
		p := &Patroni{Process: process}
		if err := p.load(); err != nil {
			problems = errors.Join(problems, fmt.Errorf("read the configuration of Patroni (%s): %w", process, err))
		} else if u.CheckOwns(p.DataDir) == nil {
			all = append(all, p)
		}
	}
	return all, problems
}

// load fills in the fields that come from the command line, the configuration and the environment.
func (p *Patroni) load() error {
	for _, arg := range p.Args[1:] {
		if !strings.HasPrefix(arg, "-") {
			p.ConfigPath = Resolve(p.Dir, arg)
		}
	}
	c, err := p.readConfig()
	if err != nil {
		return err
	}

	get := func(path string) string {
		variable := strings.ReplaceAll(strings.TrimPrefix(path, "postgresql.authentication."), ".", "_")
		return cmp.Or(p.Getenv("PATRONI_"+strings.ToUpper(variable)), c.Get(path))
	}
	p.Scope = get("scope")
	p.Name = get("name")
	p.DataDir = Resolve(p.Dir, get("postgresql.data_dir"))
	p.Superuser = get("postgresql.authentication.superuser.username")
	p.Password = get("postgresql.authentication.superuser.password")
	p.Citus = get("citus.database") != ""
	p.Callbacks = c.has("postgresql.callbacks") || get("postgresql.pre_promote")+get("postgresql.before_stop") != ""

	p.API = API{
		Listen:  get("restapi.listen"),
		Address: cmp.Or(get("restapi.connect_address"), get("restapi.listen")),
		TLS:     get("restapi.certfile") != "",
	}
	for _, section := range []string{"restapi", "ctl"} {
		if cert := get(section + ".certfile"); cert != "" && get("restapi.verify_client") == "required" {
			p.API.ClientCert = cert
			p.API.ClientKey = cmp.Or(get(section+".keyfile"), cert)
		}
	}
	return nil
}

func (p *Patroni) readConfig() (*Config, error) {
	c := new(Config)
	if p.ConfigPath == "" {
		return c, c.Add([]byte(p.Getenv("PATRONI_CONFIGURATION")))
	}

	paths := []string{p.ConfigPath}
	if entries, err := p.User.Files().ReadDir(p.ConfigPath); err == nil {
		paths = nil
		for _, entry := range entries {
			if extension := filepath.Ext(entry.Name()); extension == ".yml" || extension == ".yaml" {
				paths = append(paths, filepath.Join(p.ConfigPath, entry.Name()))
			}
		}
	}

	for _, path := range paths {
		text, err := p.ReadFile(path)
		if err != nil {
			return nil, err
		}
		if err := c.Add(text); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}
	return c, nil
}

// Ctl runs the patronictl that was installed with this Patroni, with its configuration and environment and like
// [User.Start]. If that fails, the error has the last line that it printed.
func (p *Patroni) Ctl(ctx context.Context, stdin []byte, args ...string) (stdout []byte, err error) {
	program := Resolve(p.Dir, filepath.Join(filepath.Dir(p.Args[0]), "patronictl"+filepath.Ext(p.Args[0])))
	if !p.User.Files().Exists(program) {
		program = "patronictl"
	}
	if p.ConfigPath != "" {
		args = append([]string{"-c", p.ConfigPath}, args...)
	}

	var output bytes.Buffer
	var stderr untrusted.Tail
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = p.Dir
	cmd.Env = slices.Concat(p.Env, []string{"PAGER=cat"}) // for the differences that edit-config shows
	cmd.Stdin = bytes.NewReader(stdin)
	cmd.Stdout = &output
	cmd.Stderr = &stderr
	cmd.WaitDelay = time.Second

	if err = p.User.Start(cmd); err == nil {
		err = cmd.Wait()
	}
	stdout = output.Bytes()
	if err != nil {
		text := strings.TrimSpace(stderr.String())
		return stdout, fmt.Errorf("patronictl: %w: %.300s", err, redact.Text(text[strings.LastIndex(text, "\n")+1:]))
	}
	return stdout, nil
}
