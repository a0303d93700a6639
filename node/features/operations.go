package features

import "github.com/pgctl/pgctl/node/operations"

// Operations returns how each kind of operation is tracked and canceled.
func Operations() operations.Kinds {
	return operations.Kinds{}
}
