// Package model has the commands that manage models and review what deviates from them: spex model and spex deviations.
package model
