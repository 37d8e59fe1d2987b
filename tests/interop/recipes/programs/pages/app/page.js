"use client";
import { useEffect, useState } from "react";

import { publish, remove, save } from "./actions.js";
import { once } from "./once.js";

export default function Page() {
  const [answers, setAnswers] = useState(null);
  // The forms appear when scripts handle them.
  useEffect(() => setAnswers([]), []);
  if (!answers) return null;

  const form = (name, action, actionName = name) => {
    const shown = async (fields) => {
      const answer = await action(fields);
      setAnswers((before) => [...before, answer]);
    };
    return (
      <form key={name} className={name} action={location.search === "?keys" ? once(actionName, shown) : shown}>
        <input name="item" />
        <button>{name}</button>
      </form>
    );
  };
  return (
    <>
      {form("save", save)}
      {form("publish", publish)}
      <div data-list="bound">{["bound-a", "bound-b"].map((row) => form(row, remove.bind(null, row), "remove"))}</div>
      <ul id="answers">{answers.map((answer, at) => <li key={at}>{answer}</li>)}</ul>
    </>
  );
}
