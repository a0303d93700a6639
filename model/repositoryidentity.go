package model

// RepositoryLocation is the address of a repository, without the means to open it.
type RepositoryLocation struct {
	URL      string `json:"url"`
	Endpoint string `json:"endpoint,omitempty"` // URL of an S3 service other than AWS
}

// Location returns the address of r.
func (r Repository) Location() RepositoryLocation {
	return RepositoryLocation{URL: r.URL, Endpoint: r.Endpoint}
}

// String returns a text that differs for different locations.
func (l RepositoryLocation) String() string {
	if l.Endpoint == "" {
		return l.URL
	}
	return l.URL + " at " + l.Endpoint
}

// RepositoryIdentity tells a repository from whatever else may appear at its location, such as the directory beneath a
// mount point. The repository has a marker, a file that is named after ID.
type RepositoryIdentity struct {
	Location RepositoryLocation `json:"location"`
	ID       string             `json:"id"`                 // random
	Accepted uint64             `json:"accepted,omitempty"` // store index at which it has replaced another identity
}

// RepositoryFault is what a host finds at the location of a repository instead of it.
type RepositoryFault string

// Values of RepositoryFault.
const (
	RepositoryAbsent   RepositoryFault = "absent"   // no directory
	RepositoryUnmarked RepositoryFault = "unmarked" // a directory or bucket without the marker
)
