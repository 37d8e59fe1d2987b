"""Readers copy the receipts of the tutorial's shop, so they must keep the contract."""

import runpy
import sqlite3
import unittest
from pathlib import Path
from unittest.mock import patch

SHOP = Path(__file__).parents[2] / "docs/tutorial/shop.py"


class Receipts(unittest.TestCase):
    def test_an_order_whose_receipt_was_rolled_back_is_not_committed(self) -> None:
        database = sqlite3.connect(":memory:")
        self.addCleanup(database.close)
        with patch("sqlite3.connect", return_value=database):
            shop = runpy.run_path(str(SHOP))
        once = shop["place_order_once"]

        def rolls_back(item: str, key: str) -> object:
            database.rollback()
            return shop["place_order"](item, key)

        with patch.dict(once.__globals__, place_order=rolls_back), self.assertRaisesRegex(RuntimeError, "is gone"):
            once("lamp", "a1", "id.digest")
        self.assertEqual(shop["orders"](), [])
        self.assertEqual(once("lamp", "a1", "id.digest"), once("lamp", "a1", "id.digest"))
        self.assertEqual(shop["orders"](), [(1, "lamp", "a1")])
