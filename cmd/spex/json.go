package main

// checkJSON is the answer of check.
type checkJSON struct {
	Models            []checkedModelJSON `json:"models"`              // sorted by file
	SpecsWithoutModel []string           `json:"specs_without_model"` // specifications without a model; empty if one file was named
	Equivalent        int                `json:"equivalent"`          // the number of equivalent models
	NotEquivalent     int                `json:"not_equivalent"`      // the number of those that are not
	Failed            int                `json:"failed"`              // the number of those that could not be checked
	Learning          int                `json:"learning"`            // learning models, which the other counts include
	Specifications    int                `json:"specifications"`      // specifications that were read
}

// checkedModelJSON is the result of check for one model. Equivalent is null when the model could not
// be checked; Error then has the reason.
type checkedModelJSON struct {
	File        string      `json:"file"`
	Spec        string      `json:"spec"`
	Equivalent  *bool       `json:"equivalent"` // null if the model could not be checked
	Reason      string      `json:"reason"`     // why it is not equivalent, as a stable code
	Explanation string      `json:"explanation"`
	Learning    bool        `json:"learning"`    // the file says that the model is learning: it would judge nothing in production
	Transitions int         `json:"transitions"` // the number of transitions
	Error       string      `json:"error"`       // why it could not be checked, or empty
	Report      *reportJSON `json:"report"`      // specification (left) against model; null after an error, or unless it has one initialisation
}
