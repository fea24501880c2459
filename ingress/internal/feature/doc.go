// Package feature is the table of the cluster feature level that each feature of ingress needs. A leader uses a feature only
// once every node can read its commands and rows; see leader.Features. docs/contributing/formats.md describes the formats
// of each level.
//
// The levels of features below ingress are with their owners: replication.PlacementLevel, timeline.Level, and the wanted
// number of groups in cmd/node. replication.FeatureLevel is the highest level of this build.
package feature
