"""The setups and helpers that several test modules share, by the folder of those tests."""
