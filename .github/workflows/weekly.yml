# This workflow has passed actionlint, but has never run on GitHub.
name: weekly

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test-all:
    uses: ./.github/workflows/debian.yml
    with:
      command: PGCTL_LAB_PARALLEL=3 make test-all
      minutes: 360 # GitHub's limit
