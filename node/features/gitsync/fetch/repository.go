package fetch

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/go-git/go-git/v5"
	"github.com/go-git/go-git/v5/config"
	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/object"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp/capability"
	"github.com/go-git/go-git/v5/plumbing/storer"
	"github.com/go-git/go-git/v5/plumbing/transport"
	"github.com/go-git/go-git/v5/plumbing/transport/client"
	githttp "github.com/go-git/go-git/v5/plumbing/transport/http"
	"github.com/go-git/go-git/v5/storage/memory"
)

// maxCommitSize limits the uncompressed size of everything in the fetched commit, in bytes. No history is fetched.
const maxCommitSize = 64 << 20

var errEmpty = errors.New("the repository is empty")

type objectReader = storer.EncodedObjectStorer

// read does the work of a request.
func read(ctx context.Context, request Request) (Snapshot, error) {
	open := openRemote
	if IsLocal(request.URL) {
		open = openLocal
	}
	objects, head, err := open(ctx, request)
	if err != nil || head.String() == request.Known {
		return Snapshot{Commit: head.String()}, err
	}

	commit, err := object.GetCommit(objects, head)
	if err != nil {
		return Snapshot{}, fmt.Errorf("commit %s: %w", head, err)
	}
	tree, err := commit.Tree()
	if err == nil && request.Path != "" {
		tree, err = tree.Tree(request.Path)
	}
	if err != nil {
		return Snapshot{}, fmt.Errorf("commit %.12s has no directory %q", head, request.Path)
	}

	var c collector
	if err := c.addTree(objects, request.Path, tree); err != nil {
		return Snapshot{}, fmt.Errorf("commit %.12s: %w", head, err)
	}
	return Snapshot{Commit: head.String(), Files: c.sorted()}, nil
}

// openLocal returns the objects of a repository on this host, and the commit of the branch.
func openLocal(_ context.Context, request Request) (objectReader, plumbing.Hash, error) {
	dir := strings.TrimPrefix(request.URL, "file://")
	repository, err := git.PlainOpenWithOptions(dir, &git.PlainOpenOptions{EnableDotGitCommonDir: true})
	if err != nil {
		return nil, plumbing.ZeroHash, fmt.Errorf("%s: %w", dir, err)
	}
	branch, err := resolveBranch(repository.Storer, request.Branch)
	if err != nil {
		return nil, plumbing.ZeroHash, err
	}
	return repository.Storer, branch.Hash(), nil
}

// openRemote is like openLocal. It downloads the commit unless it is request.Known.
func openRemote(ctx context.Context, request Request) (objectReader, plumbing.Hash, error) {
	auth, err := authMethod(request.URL, request.Credentials)
	if err != nil {
		return nil, plumbing.ZeroHash, err
	}
	dropPrivileges()

	storage := &limitedStorage{Storage: memory.NewStorage()}
	ca := request.Credentials[KeyCA]
	https := &http.Client{Transport: http.DefaultTransport, CheckRedirect: stayOnServer}
	// Azure DevOps demands multi_ack, which go-git 5.19 withholds. It lacks only the negotiation of common commits,
	// and this fetch starts without any.
	transport.UnsupportedCapabilities = []capability.Capability{capability.ThinPack}
	client.InstallProtocol("https", githttp.NewClient(https))
	remote := git.NewRemote(storage, &config.RemoteConfig{Name: git.DefaultRemoteName, URLs: []string{request.URL}})

	listed, err := remote.ListContext(ctx, &git.ListOptions{Auth: auth, CABundle: ca})
	if err != nil {
		return nil, plumbing.ZeroHash, explain(err)
	}
	references := memory.ReferenceStorage{}
	for _, r := range listed {
		references[r.Name()] = r
	}
	branch, err := resolveBranch(references, request.Branch)
	if err != nil {
		return nil, plumbing.ZeroHash, err
	}
	if branch.Hash().String() == request.Known {
		return nil, branch.Hash(), nil
	}

	const fetched = "refs/heads/fetched"
	err = remote.FetchContext(ctx, &git.FetchOptions{
		RefSpecs: []config.RefSpec{config.RefSpec("+" + branch.Name() + ":" + fetched)},
		Depth:    1,
		Tags:     git.NoTags,
		Auth:     auth,
		CABundle: ca,
	})
	if err != nil {
		return nil, plumbing.ZeroHash, explain(err)
	}
	branch, err = storage.Reference(fetched) // the branch may have moved since it was listed
	if err != nil {
		return nil, plumbing.ZeroHash, explain(err)
	}
	return storage, branch.Hash(), nil
}

// resolveBranch returns the reference of a branch, or of the default branch if name is empty.
func resolveBranch(references storer.ReferenceStorer, name string) (*plumbing.Reference, error) {
	if name == "" {
		head, err := storer.ResolveReference(references, plumbing.HEAD)
		if err != nil {
			return nil, errors.New("the repository is empty or has no default branch")
		}
		return head, nil
	}
	branch, err := storer.ResolveReference(references, plumbing.NewBranchReferenceName(name))
	if err != nil {
		return nil, fmt.Errorf("the repository has no branch %q", name)
	}
	return branch, nil
}

// explain drops the response body from an error, so that a source cannot be used to read other web services.
func explain(err error) error {
	if errors.Is(err, transport.ErrEmptyRemoteRepository) {
		return errEmpty
	}
	for _, known := range []error{
		transport.ErrAuthenticationRequired, transport.ErrAuthorizationFailed, transport.ErrRepositoryNotFound,
	} {
		if errors.Is(err, known) {
			return known
		}
	}
	if strings.Contains(err.Error(), "knownhosts: ") {
		return fmt.Errorf("the host key is not in %s: %w", KeyKnownHosts, err)
	}
	return err
}

// limitedStorage refuses objects beyond maxCommitSize.
type limitedStorage struct {
	*memory.Storage
	size int64
}

func (s *limitedStorage) SetEncodedObject(o plumbing.EncodedObject) (plumbing.Hash, error) {
	s.size += o.Size()
	if s.size > maxCommitSize {
		return plumbing.ZeroHash, fmt.Errorf("the commit has more than %d MiB of files", maxCommitSize>>20)
	}
	return s.Storage.SetEncodedObject(o)
}

// stayOnServer refuses a redirect to another server, which no allow list has been asked about.
func stayOnServer(next *http.Request, earlier []*http.Request) error {
	if next.URL.Host != earlier[0].URL.Host {
		return fmt.Errorf("the server redirects to %.100q; use that URL for the source", next.URL.Host)
	}
	return nil
}
