package server

// Exported for tests.
var (
	OpenAPIDocument = openAPIDocument
	StatusByCode    = statusByCode
)

// AllRoutes returns the routes that New(options) serves.
func AllRoutes(options Options) []Route { return newServer(options).routes() }
