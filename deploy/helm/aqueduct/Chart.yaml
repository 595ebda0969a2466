apiVersion: v2
name: aqueduct
description: A cluster of Aqueduct, a fault-tolerant event channel service
type: application
version: 0.7.0
appVersion: 0.7.0
