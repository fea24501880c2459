// Package testseed chooses the seed of a randomized test. Only tests import it.
package testseed
