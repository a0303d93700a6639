package api

import "github.com/pgctl/pgctl/model"

// StoreReverts is the response of GET /v1/store-reverts. It has an entry for each host that had seen lost changes.
type StoreReverts struct {
	Meta
	Reverts []model.StoreRevert `json:"reverts" output:"items"`
}
