package jsapi

import "github.com/holdfast-mq/holdfast/ingress/internal/feature"

// StreamFeaturesLevel is the cluster feature level that sources, mirrors, the restore of a stream backup, atomic and
// fast batch publish, and counters need.
const StreamFeaturesLevel = feature.StreamFeatures
