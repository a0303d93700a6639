package server

// AllRoutes returns the routes that New(options) serves.
func AllRoutes(options Options) []Route { return newServer(options).routes() }
