package view

// This file has the commands that show what the console shows: the graph of a model, a deviation with its
// instances, and what an acceptance would change.
