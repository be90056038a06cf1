apiVersion: v2
name: spex
description: Tells you while your systems run when a workflow does something that its specification does not allow.
type: application
version: 0.9.0
appVersion: "0.9.0"
kubeVersion: ">=1.30.0-0"
