apiVersion: v2
name: rutter
description: Service discovery for Pods and machines, with the API and the DNS names of Consul
type: application
version: 0.4.0
appVersion: 0.4.0
# The Pods use the hook `preStop.sleep`, because the image has no program that could wait.
kubeVersion: ">=1.30.0-0"
