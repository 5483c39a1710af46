apiVersion: v2
name: thermocline
description: A distributed log that speaks the Kafka protocol and keeps its data in object storage
version: 0.4.0
# Pods are numbered from 1, and read their number from a label.
kubeVersion: ">=1.28.0-0"
