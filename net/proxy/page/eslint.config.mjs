import js from "@eslint/js";
import { defineConfig } from "eslint/config";

// The type checker knows the names that a browser has.
export default defineConfig(js.configs.recommended, { rules: { "no-undef": "off" } });
